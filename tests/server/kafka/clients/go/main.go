// Drives franz-go, Sarama and kafka-go. ../README.md describes the command line.
package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"
)

var options = map[string]string{}

type record struct{ codec, key, value string }

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		fmt.Println("error", err)
		os.Exit(1)
	}
}

func milliseconds(name string) time.Duration {
	return time.Duration(must(strconv.Atoi(options[name]))) * time.Millisecond
}

func brokers() []string { return strings.Split(options["bootstrap"], ",") }

// Nil without the option ca.
func tlsConfig() *tls.Config {
	if options["ca"] == "" {
		return nil
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(must(os.ReadFile(options["ca"])))
	return &tls.Config{RootCAs: pool}
}

func eachRecord(send func(record)) {
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		words := strings.Fields(lines.Text())
		send(record{words[0], words[1], words[2]})
	}
}

func report(key []byte, partition int32, offset int64, err error) {
	if err != nil {
		fmt.Println("fail", string(key), err)
	} else {
		fmt.Println("ack", string(key), partition, offset)
	}
}

func show(partition int32, offset int64, key, level, value []byte) {
	word := func(text []byte) string { return cmp.Or(string(text), "-") }
	fmt.Println("record", partition, offset, word(key), word(level), word(value))
}

func showAssigned(partitions []int32) {
	fmt.Println("assigned", strings.Trim(fmt.Sprint(partitions), "[]"))
}

func untilEndOfInput() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	return ctx
}

func main() {
	for _, argument := range os.Args[3:] {
		name, value, _ := strings.Cut(argument, "=")
		options[name] = value
	}
	map[string]func(){
		"franz-go produce": franzProduce,
		"franz-go consume": franzConsume,
		"franz-go compact": franzCompact,
		"sarama produce":   saramaProduce,
		"sarama consume":   saramaConsume,
		"kafka-go produce": kafkaGoProduce,
		"kafka-go consume": kafkaGoConsume,
	}[os.Args[1]+" "+os.Args[2]]()
}
