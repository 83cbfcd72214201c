// Package zoologtest gives a test its own Kafka cluster, ZooKeeper ensemble and schema registry.
package zoologtest

import (
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"testing"
)

// Zoolog is a running `zoolog dev --temporary`.
type Zoolog struct {
	Kafka          string `json:"kafka"`
	ZooKeeper      string `json:"zookeeper"`
	SchemaRegistry string `json:"schema_registry"`
	HTTP           string `json:"http"`
	Directory      string `json:"directory"`

	t         testing.TB
	commands  *json.Encoder
	responses *json.Decoder
}

// Fields are the fields of a command or of its response.
type Fields map[string]any

// Start runs $ZOOLOG_BIN, or zoolog from the PATH, until the test ends. Arguments such as "--nodes=3" are passed to it.
func Start(t testing.TB, arguments ...string) *Zoolog {
	t.Helper()
	arguments = append([]string{"dev", "--temporary", "-o", "json"}, arguments...)
	server := exec.Command(cmp.Or(os.Getenv("ZOOLOG_BIN"), "zoolog"), arguments...)
	server.Stderr = os.Stderr
	stdin, err := server.StdinPipe()
	check(t, err)
	stdout, err := server.StdoutPipe()
	check(t, err)
	check(t, server.Start())
	t.Cleanup(func() {
		// The server stops and removes its data at the end of its input.
		check(t, stdin.Close())
		check(t, server.Wait())
	})
	zoolog := &Zoolog{t: t, commands: json.NewEncoder(stdin), responses: json.NewDecoder(stdout)}
	check(t, zoolog.responses.Decode(zoolog))
	return zoolog
}

// Send runs a command, such as Fields{"command": "kill", "node": 1}, and waits until it has taken effect.
func (z *Zoolog) Send(command Fields) Fields {
	z.t.Helper()
	check(z.t, z.commands.Encode(command))
	var response Fields
	check(z.t, z.responses.Decode(&response))
	if message, failed := response["error"]; failed {
		z.t.Fatalf("zoolog: %v", message)
	}
	return response
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("zoolog: %v", err)
	}
}
