package main

import (
	"context"
	"fmt"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
)

func kafkaGoLogin() sasl.Mechanism {
	if options["user"] == "" {
		return nil
	}
	return plain.Mechanism{Username: options["user"], Password: options["key"]}
}

// The default is acks=0, so the reports have no offsets.
func kafkaGoProduce() {
	batches := map[string][]kafka.Message{}
	eachRecord(func(r record) {
		batches[r.codec] = append(batches[r.codec], kafka.Message{
			Key: []byte(r.key), Value: []byte(r.value),
			Headers: []kafka.Header{{Key: "level", Value: []byte("warn")}}})
	})
	for codec, batch := range batches {
		writer := &kafka.Writer{
			Addr: kafka.TCP(brokers()...), Topic: options["topic"], AllowAutoTopicCreation: true,
			Transport: &kafka.Transport{TLS: tlsConfig(), SASL: kafkaGoLogin()}}
		check(writer.Compression.UnmarshalText([]byte(codec)))
		err := writer.WriteMessages(context.Background(), batch...)
		for _, sent := range batch {
			report(sent.Key, -1, -1, err)
		}
		check(writer.Close())
	}
}

// The reader does not report its partitions.
func kafkaGoConsume() {
	dialer := *kafka.DefaultDialer
	dialer.TLS, dialer.SASLMechanism = tlsConfig(), kafkaGoLogin()
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: brokers(), GroupID: options["group"], Topic: options["topic"], Dialer: &dialer})
	defer reader.Close()
	for ctx := untilEndOfInput(); ctx.Err() == nil; {
		r, err := reader.ReadMessage(ctx)
		if err == nil {
			show(int32(r.Partition), r.Offset, r.Key, r.Headers[0].Value, r.Value)
		} else if ctx.Err() == nil {
			fmt.Println("error", err)
		}
	}
}
