package main

import (
	"io"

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
		if !f.unknown[etcd] {
			figures.Etcd[f.name] = f.values[etcd]
		}
	}
	return figures
}
