// A Sarama producer that writes a steady sequence of numbers in order, and exits on any error.
package main

import (
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
)

func main() {
	config := sarama.NewConfig()
	config.Version = sarama.V2_7_0_0
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Net.MaxOpenRequests = 1 // A retry must not be overtaken by a later batch.
	servers := strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")
	producer, err := sarama.NewAsyncProducer(servers, config)
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		for number := range 100 {
			producer.Input() <- &sarama.ProducerMessage{
				Topic: "invoices",
				Key:   sarama.StringEncoder(fmt.Sprintf("customer-%d", number%8)),
				Value: sarama.StringEncoder(strconv.Itoa(number)),
			}
			time.Sleep(5 * time.Millisecond)
		}
		producer.AsyncClose()
	}()
	// The channel is closed once every record has been acknowledged or has failed.
	for err := range producer.Errors() {
		log.Fatal(err)
	}
}
