package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"holdfast/bench/gate"
)

// A measurer runs a pair with one server.
type measurer func(pair, role) (result, error)

// compareAll checks each pair, prints a summary, and reports whether all pairs have passed.
func compareAll(ctx context.Context, out io.Writer, pairs []pair, check func(pair) ([]string, error)) (passed bool) {
	var summary strings.Builder
	passed = true
	for _, p := range pairs {
		var findings []string
		err := ctx.Err()
		if err == nil {
			findings, err = check(p)
		}
		switch {
		case err != nil:
			fmt.Fprintf(&summary, "FAILED  %s was not measured: %v\n", p.name, err)
		case len(findings) > 0:
			fmt.Fprintf(&summary, "FAILED  %s\n          %s\n", p.name, strings.Join(findings, "\n          "))
		default:
			fmt.Fprintf(&summary, "ok      %s\n", p.name)
		}
		passed = passed && err == nil && len(findings) == 0
	}
	fmt.Fprintf(out, "\n%s", &summary)
	return passed
}

// compare returns the findings that the paired runs of a pair share (W4).
func compare(out io.Writer, p pair, measure measurer) ([]string, error) {
	return gate.Confirm(func(reversed bool) (_ []string, err error) {
		order := []role{build, release, etcd}
		if reversed {
			slices.Reverse(order)
		}
		var results [roles]result
		for _, r := range order {
			if results[r], err = measure(p, r); err != nil {
				return nil, fmt.Errorf("%s: %w", r, err)
			}
		}
		report(out, p.title(reversed), results)
		return append(judge(results), judgeBounds(boundsOf[p.name], results)...), nil
	})
}

// title returns the heading of a run's table.
func (p pair) title(again bool) string {
	if again {
		return p.name + ", again"
	}
	return p.name
}

func report(out io.Writer, title string, results [roles]result) {
	fmt.Fprintf(out, "\n%-36s %10s %10s %10s\n", title, build, release, etcd)
	for _, f := range figuresOf(results) {
		fmt.Fprintf(out, "  %-34s %10.1f %10.1f %10.1f", f.name, f.values[build], f.values[release], f.values[etcd])
		switch {
		case f.isWorse():
			fmt.Fprint(out, "  (worse than the release)")
		case f.rule == nil:
			fmt.Fprint(out, "  (not judged)")
		}
		fmt.Fprintln(out)
	}
	for r := range roles {
		for _, kind := range kindsOf(results) {
			if o := results[r].outcomes[kind]; o.failed > 0 {
				fmt.Fprintf(out, "  %s, %s: %d of %d failed; first: %v\n", r, kind, o.failed, o.count, o.firstError)
			}
		}
	}
}
