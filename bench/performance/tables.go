package main

// A table chooses figures from the records.
type table struct {
	headings []string
	lines    []line
}

// A line shows metrics of one record, each in a column.
type line struct {
	record  string // a pair of bench/hardware, a row of bench/rows, or an input of bench/commands
	label   string
	metrics []string
	own     bool // etcd has no such work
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
		row("kube-1500", "cpu/write", "CPU per write, in µs"),
		row("kube-1500", "write p50", "median write, in ms"),
		row("kube-1500", "watch at a follower p90", "p90 of a watch's delay at a follower, in ms"),
		row("kube-5k", "cpu/write", "CPU per write, in µs"),
		row("kube-5k", "write p50", "median write, in ms"),
		row("kube-5k", "watch at a follower p90", "p90 of a watch's delay at a follower, in ms"),
		row("kube-5k", "write p99", "p99 of writes, in ms"),
		row("kube-5k", "peak memory", "the leader's peak memory, in MiB"),
		row("kube-5k-1.38", "cpu/write", "CPU per write, in µs"),
		row("kube-5k-1.38", "write p99", "p99 of writes, in ms"),
		row("kube-5k-1.38", "peak memory", "the leader's peak memory, in MiB"),
		row("members-put", "cpu/op", "CPU per put, in µs"),
		row("members-put", "rate", "puts a second"),
		row("memory", "RSS after reads", "resident memory, in MiB"),
		row("semaphore", "cpu/release", "CPU per release, in µs"),
		row("semaphore", "sent/release", "sent per release, in kB"),
	}},
	"faults": {rowHeadings, []line{
		row("members-failover", "kill -9, p50", "median time until the next write, in ms"),
		row("fault-follower-log", "served", "requests served, in %"),
		row("fault-follower-log", "watch behind, longest", "longest delay of a watch, in ms"),
	}},
	"commands": {[]string{"input", "command", "seconds of CPU", "peak memory in MiB"}, []line{
		command("small", "get --prefix"),
		ownCommand("small", "export"),
		ownCommand("small", "load"),
		ownCommand("small", "load --dry-run"),
		command("small", "del --prefix"),
		ownCommand("small", "undelete --prefix"),
		ownCommand("small", "undelete --since"),
		ownCommand("small", "du"),
		command("small", "make-mirror"),
		ownCommand("small", "backup"),
		ownCommand("small", "restore"),
		command("small", "snapshot restore and start"),
		command("large", "get --prefix"),
		ownCommand("large", "export"),
		ownCommand("large", "load"),
		ownCommand("large", "undelete --prefix"),
		command("awkward", "get --prefix"),
		ownCommand("awkward", "export"),
		ownCommand("awkward", "load"),
		ownCommand("awkward", "undelete --prefix"),
		ownCommand("awkward", "undelete --since"),
	}},
	"costs": {[]string{"row", "work", "ms of CPU"}, []line{
		row("cost-1kB", "cpu, hash", "`HashKV`"),
		row("cost-1kB", "cpu, snapshot", "`snapshot save`"),
		row("cost-1kB", "cpu, delete prefix", "deleting all keys"),
		row("cost-1kB", "cpu, compact", "compaction"),
		row("cost-1kB", "cpu, defragment", "`defrag` after it"),
	}},
}

func pair(name, request string) line {
	metrics := []string{request + ": median in ms", request + ": % failed", "syncs a second", "ms of CPU a second"}
	return line{record: name, label: request, metrics: metrics}
}

func row(name, metric, label string) line {
	return line{record: name, label: label, metrics: []string{metric}}
}

// command returns the line of a row of bench/commands that etcdctl also has.
func command(input, name string) line {
	metrics := []string{name + ": s of CPU", name + ": MiB"}
	return line{record: "commands-" + input, label: "`" + name + "`", metrics: metrics}
}

// ownCommand is like command, for a row that only Holdfast has.
func ownCommand(input, name string) line {
	l := command(input, name)
	l.own = true
	return l
}
