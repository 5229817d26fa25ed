// Starts a Highwater cluster and injects failures over plain HTTP.
//
// Run it with `go run main.go`. The produce action stands in for a Kafka client; give yours the
// bootstrap address.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/exec"
	"reflect"
	"strings"
)

type cluster struct{ Bootstrap, Control string }

type outcome struct {
	Error   string
	Records []struct{ Value string }
}

func (c cluster) post(path, body string) outcome {
	response := must(http.Post("http://"+c.Control+path, "application/json", strings.NewReader(body)))
	defer response.Body.Close()
	var result outcome
	check(json.NewDecoder(response.Body).Decode(&result))
	if response.StatusCode != http.StatusOK {
		log.Fatalf("%s: %s", path, result.Error)
	}
	return result
}

func main() {
	binary := os.Getenv("HIGHWATER_BIN")
	if binary == "" {
		binary = "highwater"
	}
	up := exec.Command(binary, "up", "--preset", "fast",
		"--port", "0", "--control", "0", "--json", "--quiet", "--while-stdin")
	up.Stderr = os.Stderr
	// The cluster stops when its standard input closes, even if this process is killed.
	stdin, stdout := must(up.StdinPipe()), must(up.StdoutPipe())
	check(up.Start())
	var c cluster
	check(json.NewDecoder(stdout).Decode(&c))
	fmt.Println("bootstrap.servers:", c.Bootstrap)

	c.post("/actions/create-topic", `{"topic": "orders", "replicas": [[1, 2, 3]]}`)
	c.post("/faults/client", `{"api": "Produce", "action": "error", "error": "NOT_ENOUGH_REPLICAS", "count": 1}`)
	c.post("/actions/produce", `{"topic": "orders", "values": ["rejected"], "error": "NOT_ENOUGH_REPLICAS"}`)
	c.post("/actions/produce", `{"topic": "orders", "values": ["before"]}`)
	c.post("/faults/kill", `{"node": "leader:orders"}`)
	c.post("/actions/wait", `{"topic": "orders", "not_leader": 1}`)
	c.post("/actions/produce", `{"topic": "orders", "values": ["after"]}`)

	var values []string
	for _, record := range c.post("/actions/read-replica", `{"topic": "orders"}`).Records {
		values = append(values, record.Value)
	}
	if want := []string{"before", "after"}; !reflect.DeepEqual(values, want) {
		log.Fatalf("the new leader has %q, want %q", values, want)
	}
	fmt.Println("the new leader has", values)
	check(stdin.Close())
	check(up.Wait())
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
