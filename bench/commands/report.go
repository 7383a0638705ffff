package main

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"holdfast/bench/record"
)

// leeway says by how much a cost may outgrow its job: by a factor, and then by some noise.
type leeway struct {
	factor float64
	cpu    time.Duration
	memory float64
}

var (
	// A row beyond marking is worth a look. Its noise is that of a process's start.
	marking = leeway{factor: 1.5, cpu: 150 * time.Millisecond, memory: 32 << 20}
	// A row beyond failing fails the run. Quadratic work has the factor sizeFactor. Its noise is a flush of what earlier
	// rows have written, which any row may meet.
	failing = leeway{factor: 2, cpu: time.Second, memory: 32 << 20}
)

// aims has the most time that a row should take with the input small, as a multiple of that of aimBase.
var aims = map[string]float64{"undelete --prefix": 5, "load": 4, "load --dry-run": 2, "export": 1.5}

const aimBase = "get --prefix"

// startAim is the most CPU time that the process of one of startRows should take, as a multiple of etcdctl's.
const startAim = 1.25

var startRows = []string{"get", "lock"}

// report has the costs of one input by the names of the rows.
type report struct {
	input       input
	fewer, full map[string]cost
	etcd        map[string]cost // at the full size
}

// marks returns which costs of a row have outgrown its job by more than l (B4).
func (l leeway) marks(r row, fewer, full cost) (marked []string) {
	work, memory := l.factor, l.factor
	if r.job == linear {
		work *= sizeFactor
	}
	if r.job == linear && !r.streams {
		memory *= sizeFactor
	}
	if full.allCPU().Seconds() > work*fewer.allCPU().Seconds()+l.cpu.Seconds() {
		marked = append(marked, "TIME GROWS")
	}
	if float64(full.peak) > memory*float64(fewer.peak)+l.memory {
		marked = append(marked, "MEMORY GROWS")
	}
	return marked
}

// print prints the table and the aims, and returns the number of rows that fail the run.
func (r report) print(out io.Writer) (failed int) {
	fmt.Fprintf(out, "\n%s: %d keys, %s\n", r.input.name, r.input.keys, r.input.about)
	fmt.Fprint(out, "Times are in seconds, and peak memory in MiB. \"tenth\" has a tenth of the keys, "+
		"and \"all\" is the CPU time of the command and the member.\n\n")
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "row\ttime\tCPU\tpeak\tmember's CPU\tpeak\ttenth: time\tall\tpeak\tetcd: time\tall\tpeak\t")
	for _, row := range rows {
		full, ran := r.full[row.name]
		if !ran {
			continue
		}
		found := marking.marks(row, r.fewer[row.name], full)
		if len(failing.marks(row, r.fewer[row.name], full)) > 0 {
			found, failed = append(found, "FAILED"), failed+1
		}
		fmt.Fprintf(table, "%s\t%.2f\t%.2f\t%s\t%.2f\t%s\t%s\t%s\t%s\n", row.name, full.time.Seconds(),
			full.cpu.Seconds(), mebibytes(full.peak), full.memberCPU.Seconds(), mebibytes(full.memberPeak),
			shortCells(r.fewer, row.name), shortCells(r.etcd, row.name), strings.Join(found, ", "))
	}
	_ = table.Flush()
	if r.input.name == inputs[0].name {
		r.printAims(out)
	}
	return failed
}

func shortCells(costs map[string]cost, name string) string {
	c, ran := costs[name]
	if !ran {
		return "\t\t"
	}
	return fmt.Sprintf("%.2f\t%.2f\t%s", c.time.Seconds(), c.allCPU().Seconds(), mebibytes(c.peak))
}

func mebibytes(bytes int64) string {
	if bytes == 0 {
		return "-"
	}
	return fmt.Sprint(bytes >> 20)
}

func (r report) printAims(out io.Writer) {
	fmt.Fprintln(out)
	base := r.full[aimBase]
	for _, row := range rows {
		aim, exists := aims[row.name]
		c, ran := r.full[row.name]
		if !exists || !ran || base.time == 0 {
			continue
		}
		ratio := c.time.Seconds() / base.time.Seconds()
		fmt.Fprintf(out, "%s takes %.1f times the time of %s, and %.1f times its CPU time. The aim is %g: %s.\n",
			row.name, ratio, aimBase, c.allCPU().Seconds()/base.allCPU().Seconds(), aim, verdict(ratio, aim))
	}
	for _, name := range startRows {
		if theirs, ran := r.etcd[name]; ran {
			ratio := r.full[name].cpu.Seconds() / theirs.cpu.Seconds()
			fmt.Fprintf(out, "%s takes %.2f times the CPU time of etcdctl. The aim is %g: %s.\n",
				name, ratio, startAim, verdict(ratio, startAim))
		}
	}
	if collecting, ran := r.full[collectingRow]; ran {
		fmt.Fprintf(out, "get takes %.1f ms of CPU time, and %.1f ms without its late first collection.\n",
			1000*r.full["get"].cpu.Seconds(), 1000*collecting.cpu.Seconds())
	}
	if theirs, ran := r.etcd[outageRow]; ran {
		ratio := r.full[outageRow].time.Seconds() / theirs.time.Seconds()
		fmt.Fprintf(out, "%s takes %.2f times the time of etcd. The aim is 1: %s.\n", outageRow, ratio, verdict(ratio, 1))
	}
}

func verdict(ratio, aim float64) string {
	if ratio > aim {
		return "MISSED"
	}
	return "reached"
}

// figures returns the costs at the full size for a record.
func (r report) figures() record.Figures {
	f := record.NewFigures()
	add := func(to map[string]float64, costs map[string]cost) {
		for name, c := range costs {
			to[name+": s"], to[name+": s of CPU"] = c.time.Seconds(), c.allCPU().Seconds()
			to[name+": MiB"] = float64(c.peak >> 20)
		}
	}
	add(f.Holdfast, r.full)
	add(f.Etcd, r.etcd)
	return f
}
