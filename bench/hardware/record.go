package main

import (
	"io"
	"strings"

	"holdfast/bench/record"
)

// compareAndRecord compares the servers in a pair, and records its last run, whether or not it has passed.
func compareAndRecord(out io.Writer, p pair, run *record.Run, measure measurer) ([]string, error) {
	var last [roles]result
	findings, err := compare(out, p, func(p pair, r role) (_ result, err error) {
		last[r], err = measure(p, r)
		return last[r], err
	})
	if err != nil {
		return nil, err
	}
	return findings, run.Save(p.name, recorded(last))
}

func recorded(results [roles]result) record.Figures {
	figures := record.NewFigures()
	for _, f := range figuresOf(results) {
		figures.Holdfast[f.name] = f.values[build]
		// A latency is not judged if etcd has got to too few such requests. Its value then means nothing.
		if _, judged := f.margins[etcd]; judged || !strings.HasSuffix(f.name, " in ms") {
			figures.Etcd[f.name] = f.values[etcd]
		}
	}
	return figures
}
