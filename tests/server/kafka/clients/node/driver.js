// Drives kafkajs. ../README.md describes the command line.

const fs = require('fs');
const readline = require('readline');
const { CompressionTypes, Kafka, logLevel } = require('kafkajs');

const options = Object.fromEntries(process.argv.slice(4).map((each) => each.split(/=(.*)/)));
const { topic } = options;
const kafka = new Kafka({
  brokers: options.bootstrap.split(','),
  logLevel: logLevel.WARN,
  ssl: options.ca && { ca: [fs.readFileSync(options.ca, 'utf-8')] },
  sasl: options.user && { mechanism: 'plain', username: options.user, password: options.key },
});

async function produce() {
  const producer = kafka.producer();
  await producer.connect();
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [codec, key, value] = line.split(' ');
    const compression = { none: CompressionTypes.None, gzip: CompressionTypes.GZIP }[codec];
    const messages = [{ key, value, headers: { level: 'warn' } }];
    await producer.send({ topic, compression, messages }).then(
      ([stored]) => console.log(`ack ${key} ${stored.partition} ${stored.baseOffset}`),
      (error) => console.log(`fail ${key} ${error}`));
  }
  await producer.disconnect();
}

async function consume() {
  const consumer = kafka.consumer({ groupId: options.group });
  consumer.on(consumer.events.GROUP_JOIN, ({ payload }) =>
    console.log(['assigned', ...(payload.memberAssignment[topic] ?? [])].join(' ')));
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    eachMessage: async ({ partition, message: { offset, key, headers, value } }) =>
      console.log(`record ${partition} ${offset} ${key ?? '-'} ${headers.level ?? '-'} ${value ?? '-'}`),
  });
  await new Promise((resolve) => process.stdin.on('end', resolve).resume());
  await consumer.disconnect();
}

({ produce, consume })[process.argv[3]]().catch((error) => {
  console.log(`error ${error}`);
  process.exit(1);
});
