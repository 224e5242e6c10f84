// Writes each Kafka message that Lignum serves, in each version, with an independent codec:
//
//	go run . > ../recorded_messages.txt
//
// The value of a field follows from its name in kmsg, so codec_test.cc can build the same message.
// A text is the name, and a number is the name's FNV-1a hash, cut to its size. A UUID is
// the name, padded with zeros.
package main

import (
	"fmt"
	"hash/fnv"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Key, lowest and highest version, as in server/kafka/apis.cc.
var apis = [][3]int16{
	{0, 0, 9}, {1, 4, 12}, {2, 1, 6}, {3, 0, 12}, {8, 1, 9}, {9, 1, 9}, {10, 0, 3}, {11, 0, 7},
	{12, 0, 4}, {13, 0, 4}, {14, 0, 5}, {15, 0, 5}, {16, 0, 5}, {17, 0, 1}, {18, 0, 3}, {19, 0, 7},
	{20, 0, 6}, {21, 0, 2}, {22, 0, 5}, {29, 0, 3}, {30, 0, 3}, {31, 0, 3}, {32, 0, 4}, {33, 0, 2},
	{35, 0, 2}, {36, 0, 2}, {37, 0, 3}, {42, 0, 2}, {44, 0, 1}, {45, 0, 0}, {46, 0, 0}, {47, 0, 0},
	{60, 0, 2}, {68, 1, 1}, {69, 0, 1},
}

// These keep their defaults: tagged fields, and flags that must differ from their neighbours.
var untouched = map[string]bool{
	"Version": true, "UnknownTags": true, "SupportedFeatures": true, "FinalizedFeatures": true,
	"FinalizedFeaturesEpoch": true, "ZkMigrationReady": true, "AllowAutoTopicCreation": true,
	"IncludeTopicAuthorizedOperations": true, "IncludeDocumentation": true, "IsSensitive": true,
	"ReplicaState": true, "ReplicaDirectoryID": true, "ConfigErrorCode": true,
}

// Resets the tagged fields that `untouched` cannot: those in an array, whose elements fill creates
// without their defaults, and those whose name other messages use for an ordinary field.
// Also empties the lists of ACLs, which Lignum never fills.
func clearUnused(each message) {
	switch typed := each.(type) {
	case *kmsg.ProduceResponse:
		typed.Brokers = nil
		typed.Topics[0].Partitions[0].CurrentLeader.Default()
	case *kmsg.FetchRequest:
		typed.ClusterID = nil
		typed.Topics[0].Partitions[0].HighWatermark = kmsg.NewFetchRequestTopicPartition().HighWatermark
	case *kmsg.FetchResponse:
		typed.Brokers = nil
		partition := &typed.Topics[0].Partitions[0]
		partition.DivergingEpoch.Default()
		partition.CurrentLeader.Default()
		partition.SnapshotID.Default()
	case *kmsg.DescribeACLsResponse:
		typed.Resources = nil
	case *kmsg.DeleteACLsResponse:
		typed.Results[0].MatchingACLs = nil
	}
}

func fill(value reflect.Value, name string) {
	switch value.Kind() {
	case reflect.Bool:
		value.SetBool(true)
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		hash := fnv.New64a()
		hash.Write([]byte(name))
		value.SetInt(int64(hash.Sum64()))
	case reflect.String:
		value.SetString(name)
	case reflect.Array:
		reflect.Copy(value, reflect.ValueOf([]byte(name)))
	case reflect.Pointer:
		value.Set(reflect.New(value.Type().Elem()))
		fill(value.Elem(), name)
	case reflect.Slice:
		if value.Type().Elem().Kind() == reflect.Uint8 {
			value.SetBytes([]byte(name))
			return
		}
		value.Set(reflect.MakeSlice(value.Type(), 1, 1))
		fill(value.Index(0), name)
	case reflect.Struct:
		for i := range value.NumField() {
			if field := value.Type().Field(i).Name; !untouched[field] {
				fill(value.Field(i), field)
			}
		}
	}
}

type message interface {
	Key() int16
	SetVersion(int16)
	IsFlexible() bool
	AppendTo([]byte) []byte
}

func record(each message, kind string, version int16) {
	fill(reflect.ValueOf(each).Elem(), "")
	clearUnused(each)
	each.SetVersion(version)
	// Lignum's codec counts the tagged fields of the header as part of the message, except in
	// ApiVersions.
	var tags []byte
	if each.IsFlexible() && each.Key() != 18 {
		tags = []byte{0}
	}
	fmt.Printf("%d %d %s x%x\n", each.Key(), version, kind, each.AppendTo(tags))
}

func main() {
	for _, api := range apis {
		for version := api[1]; version <= api[2]; version++ {
			record(kmsg.RequestForKey(api[0]), "request", version)
			record(kmsg.ResponseForKey(api[0]), "response", version)
		}
	}
}
