// Bench compares Holdfast with etcd. By default it measures rows of work. "bench matrix" compares how client
// libraries fare under faults instead, and "bench endurance" how clusters fare under a long load. Each has -help.
package main

import (
	"fmt"
	"os"

	"holdfast/bench/endurance"
	"holdfast/bench/matrix"
	"holdfast/bench/rows"
)

func main() {
	rows.ServeIfAsked()
	command, args := rows.Run, os.Args[1:]
	if len(args) > 0 {
		switch args[0] {
		case matrix.Command:
			command, args = matrix.Run, args[1:]
		case endurance.Command:
			command, args = endurance.Run, args[1:]
		}
	}
	if err := command(args); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}
