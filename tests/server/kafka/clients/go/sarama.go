package main

import (
	"fmt"

	"github.com/IBM/sarama"
)

func saramaConfig() *sarama.Config {
	config := sarama.NewConfig()
	config.Net.TLS.Config = tlsConfig()
	config.Net.TLS.Enable = config.Net.TLS.Config != nil
	config.Net.SASL.Enable = options["user"] != ""
	config.Net.SASL.User = options["user"]
	config.Net.SASL.Password = options["key"]
	return config
}

func saramaProduce() {
	producers := map[string]sarama.SyncProducer{}
	eachRecord(func(r record) {
		if producers[r.codec] == nil {
			config := saramaConfig()
			config.Producer.Return.Successes = true
			check(config.Producer.Compression.UnmarshalText([]byte(r.codec)))
			producers[r.codec] = must(sarama.NewSyncProducer(brokers(), config))
		}
		partition, offset, err := producers[r.codec].SendMessage(&sarama.ProducerMessage{
			Topic: options["topic"], Key: sarama.StringEncoder(r.key),
			Value:   sarama.StringEncoder(r.value),
			Headers: []sarama.RecordHeader{{Key: []byte("level"), Value: []byte("warn")}}})
		report([]byte(r.key), partition, offset, err)
	})
}

type saramaMember struct{}

func (saramaMember) Setup(session sarama.ConsumerGroupSession) error {
	showAssigned(session.Claims()[options["topic"]])
	return nil
}

func (saramaMember) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (saramaMember) ConsumeClaim(s sarama.ConsumerGroupSession, c sarama.ConsumerGroupClaim) error {
	for r := range c.Messages() {
		show(r.Partition, r.Offset, r.Key, r.Headers[0].Value, r.Value)
		s.MarkMessage(r, "")
	}
	return nil
}

func saramaConsume() {
	config := saramaConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	group := must(sarama.NewConsumerGroup(brokers(), options["group"], config))
	defer group.Close()
	for ctx := untilEndOfInput(); ctx.Err() == nil; {
		if err := group.Consume(ctx, []string{options["topic"]}, saramaMember{}); err != nil {
			fmt.Println("error", err)
			return
		}
	}
}
