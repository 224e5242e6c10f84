package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

func franzClient(more ...kgo.Opt) *kgo.Client {
	more = append(more, kgo.SeedBrokers(brokers()...))
	if config := tlsConfig(); config != nil {
		more = append(more, kgo.DialTLSConfig(config))
	}
	if options["user"] != "" {
		login := plain.Auth{User: options["user"], Pass: options["key"]}
		more = append(more, kgo.SASL(login.AsMechanism()))
	}
	return must(kgo.NewClient(more...))
}

func franzProducer(codec string) *kgo.Client {
	settings := []kgo.Opt{
		kgo.AllowAutoTopicCreation(),
		kgo.DefaultProduceTopic(options["topic"]),
		kgo.ProducerBatchCompression(map[string]kgo.CompressionCodec{
			"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(),
			"snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(),
			"zstd": kgo.ZstdCompression()}[codec]),
	}
	if options["large"] != "" {
		settings = append(settings, kgo.ProducerBatchMaxBytes(8<<20))
	}
	if options["transaction"] == "" {
		return franzClient(settings...)
	}
	client := franzClient(append(settings, kgo.TransactionalID(options["transaction"]))...)
	check(client.BeginTransaction())
	return client
}

func franzProduce() {
	clients := map[string]*kgo.Client{}
	eachRecord(func(r record) {
		if clients[r.codec] == nil {
			clients[r.codec] = franzProducer(r.codec)
		}
		sent := kgo.KeyStringRecord(r.key, r.value)
		sent.Headers = []kgo.RecordHeader{{Key: "level", Value: []byte("warn")}}
		clients[r.codec].Produce(context.Background(), sent, func(r *kgo.Record, err error) {
			report(r.Key, r.Partition, r.Offset, err)
		})
	})
	for _, client := range clients {
		check(client.Flush(context.Background()))
	}
}

func commit(ctx context.Context, client *kgo.Client) {
	if err := client.CommitUncommittedOffsets(ctx); err != nil {
		fmt.Println("error", err)
	}
}

func franzConsume() {
	// Rebalances are cooperative by default, so the callbacks name only the changes.
	owned := map[int32]bool{}
	note := func(gained bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, changed map[string][]int32) {
			for _, partition := range changed[options["topic"]] {
				owned[partition] = true
				if !gained {
					delete(owned, partition)
				}
			}
			if gained || (options["protocol"] == "consumer" && len(changed) > 0) {
				showAssigned(slices.Sorted(maps.Keys(owned)))
			}
		}
	}
	settings := []kgo.Opt{
		kgo.ConsumerGroup(options["group"]),
		kgo.ConsumeTopics(cmp.Or(options["pattern"], options["topic"])),
		kgo.OnPartitionsAssigned(note(true)), kgo.OnPartitionsLost(note(false)),
		kgo.OnPartitionsRevoked(func(ctx context.Context, c *kgo.Client, m map[string][]int32) {
			commit(ctx, c)
			note(false)(ctx, c, m)
		}),
	}
	if options["session"] != "" {
		settings = append(settings, kgo.SessionTimeout(milliseconds("session")))
	}
	if options["commit"] == "sync" {
		settings = append(settings, kgo.DisableAutoCommit())
	}
	if options["protocol"] == "consumer" {
		settings = append(settings, kgo.ServerSideBalancer())
	}
	if options["assignor"] == "range" {
		settings = append(settings, kgo.Balancers(kgo.RangeBalancer()))
	}
	if options["pattern"] != "" {
		settings = append(settings, kgo.ConsumeRegex())
	}
	if options["instance"] != "" {
		settings = append(settings, kgo.InstanceID(options["instance"]))
	}
	client := franzClient(settings...)
	defer client.Close()
	for ctx := untilEndOfInput(); ctx.Err() == nil; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil && ctx.Err() == nil {
			fmt.Println("error", err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			show(r.Partition, r.Offset, r.Key, r.Headers[0].Value, r.Value)
		})
		if options["commit"] == "sync" {
			commit(context.Background(), client)
		}
	}
}

func franzCompact() {
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: options["topic"], NumPartitions: 1, ReplicationFactor: 1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{
			{Name: "cleanup.policy", Value: new("compact")}}}}
	reply := must(request.RequestWith(context.Background(), franzClient())).Topics[0]
	if err := kerr.ErrorForCode(reply.ErrorCode); err != nil {
		fmt.Println("error", err, "ErrorMessage:", *reply.ErrorMessage)
	}
}
