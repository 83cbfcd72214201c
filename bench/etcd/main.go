// etcd for the benchmarks: `serve` runs its server with its own flags, and `load` generates load with its own client.
package main

import (
	"log"
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() {
	switch {
	case len(os.Args) > 1 && os.Args[1] == "serve":
		etcdmain.Main(os.Args[1:])
	case len(os.Args) > 1 && os.Args[1] == "load":
		if err := load(os.Args[2:]); err != nil {
			log.Fatal(err)
		}
	default:
		log.Fatal("usage: etcd serve|load FLAGS")
	}
}
