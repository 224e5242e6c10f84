// Writes with a Node.js client in its default settings, for ../elasticsearch_test.py. The user has the
// name of the scenario. Any error that the client reports ends the program with a failure.
//
//     node write.js URL KEY client|winston|pino

const assert = require('node:assert/strict');

const [node, key, scenario] = process.argv.slice(2);
const fail = (error) => {
  console.error(error);
  process.exit(1);
};

async function client() {
  const { Client } = require('@elastic/elasticsearch');
  const es = new Client({ node, auth: { apiKey: { id: scenario, api_key: key } } });
  assert.equal((await es.info()).version.number, '9.1.0');
  const request = { index: 'client', id: '1', document: { message: 'single' } };
  assert.equal((await es.create(request)).result, 'created');
  await assert.rejects(es.create(request), /version_conflict_engine_exception/);
  await es.helpers.bulk({
    datasource: Array(99).fill({ message: 'bulk' }),
    onDocument: () => ({ index: { _index: 'client' } }),
    onDrop: fail,
    refreshOnCompletion: true,
  });
  await assert.rejects(new Client({ node }).index(request), /security_exception/);
}

async function winston() {
  const { ElasticsearchTransport } = require('winston-elasticsearch');
  const transport = new ElasticsearchTransport({ clientOpts: { node, auth: { username: scenario, password: key } } });
  transport.on('warning', fail).on('error', fail);
  const logger = require('winston').createLogger({ transports: [transport] });
  for (let i = 0; i < 100; i++) logger.warn('again');
}

async function pino() {
  const stream = require('pino-elasticsearch')({ node, auth: { apiKey: key } });
  stream.on('insertError', fail).on('error', fail);
  // All lines fall into one millisecond, as in a fast loop, so the requests are equal.
  const logger = require('pino')({ timestamp: () => ',"time":1797674400250' }, stream);
  for (let i = 0; i < 100; i++) logger.warn('again');
  stream.end();
}

({ client, winston, pino })[scenario]().catch(fail);
