package main

// A table chooses figures from the records.
type table struct {
	headings []string
	lines    []line
}

// A line shows metrics of one record, each in a column.
type line struct {
	record  string // a pair of bench/hardware, or a row of bench/rows
	label   string
	metrics []string
}

var rowHeadings = []string{"row", "figure", "Holdfast (etcd)"}

// tables has the tables by the names that the page's comments use.
var tables = map[string]table{
	"hardware": {
		[]string{"work and hardware", "request", "median in ms", "% failed", "syncs a second", "ms of CPU a second"},
		[]line{
			pair("kubernetes@small-volume", "update pod"),
			pair("kubernetes@sd-card", "update pod"),
			pair("kubernetes@zones", "update pod"),
			pair("patroni@hard-disk", "put and watch"),
			pair("patroni@regions", "renew"),
			pair("registry@small-volume", "register"),
			pair("registry@zones", "register"),
			pair("locks@uneven-storage", "lock"),
			pair("locks@stalling-storage", "lock"),
			pair("locks@regions", "lock"),
			pair("sequential@good-volume", "put"),
			pair("sequential@hard-disk", "put"),
		},
	},
	"load": {rowHeadings, []line{
		row("kube-5k", "cpu/write", "CPU per write, in µs"),
		row("kube-5k", "write p99", "p99 of writes, in ms"),
		row("kube-5k", "peak memory", "the leader's peak memory, in MiB"),
		row("kube-5k-1.38", "cpu/write", "CPU per write, in µs"),
		row("kube-5k-1.38", "write p99", "p99 of writes, in ms"),
		row("kube-5k-1.38", "peak memory", "the leader's peak memory, in MiB"),
		row("members-put", "cpu/op", "CPU per put, in µs"),
		row("members-put", "rate", "puts a second"),
		row("memory", "RSS after reads", "resident memory, in MiB"),
	}},
	"faults": {rowHeadings, []line{
		row("members-failover", "kill -9, p50", "median time until the next write, in ms"),
		row("fault-follower-log", "served", "requests served, in %"),
		row("fault-follower-log", "watch behind, longest", "longest delay of a watch, in ms"),
	}},
	"costs": {[]string{"row", "work", "ms of CPU"}, []line{
		row("cost-1kB", "cpu, hash", "`HashKV`"),
		row("cost-1kB", "cpu, snapshot", "`snapshot save`"),
		row("cost-1kB", "cpu, keys only", "listing all keys"),
		row("cost-1kB", "cpu, delete prefix", "deleting all keys"),
		row("cost-1kB", "cpu, compact", "compaction"),
		row("cost-1kB", "cpu, replay a quarter", "replaying a quarter of the history"),
		row("cost-1kB", "cpu, load", "loading the data"),
	}},
}

func pair(name, request string) line {
	metrics := []string{request + ": median in ms", request + ": % failed", "syncs a second", "ms of CPU a second"}
	return line{name, request, metrics}
}

func row(name, metric, label string) line { return line{name, label, []string{metric}} }
