// Package rows runs the same work with Holdfast and with etcd, one after the other, and reports the CPU
// time, memory and time that each needs.
//
// These rules make the comparison fair:
//
//	B1  The peer is go.etcd.io/etcd/server/v3 v3.7.5 in a separate process, with its defaults
//	    except the quota. Holdfast has its default settings, which are the same for all rows. Both
//	    sync every write. -with and -peer compare Holdfast with itself. The report shows them.
//	B2  CPU time is the time that the operating system measures for the server, from the first
//	    request until its background work is done, divided by the number of operations. The
//	    generator is a separate process, and its time does not count.
//	B3  Memory is VmRSS, after the load and after reads of all keys.
//	B4  fdatasync is the median for 4 KiB in a preallocated, written file on the same disk, with
//	    one sync after each of the compared puts.
//	B5  Keys have 32 bytes and are written in random order, except the ten million of the large
//	    store. Half of the puts overwrite. Values are 256 incompressible bytes. Ten clients share
//	    a connection, each with one call at a time. A hundred watchers share a stream, and ten
//	    streams a connection. Their events are counted without decoding them.
//	B6  Rows with three members run a cluster of either system on this machine, with a process for
//	    each member. The CPU time is the sum, and also reported for the leader and a follower.
//	    Clients are distributed evenly over the members, unless the row says otherwise.
//	B7  At a constant rate, a latency includes the time since the operation was due, so a stall
//	    affects all operations that were due during it.
//	B8  Every row reports the figures of both systems, their ratio, and its marks. A broken bound
//	    (bounds.go) fails the run, as package gate decides, and a missed goal (goals.json) is printed.
//	    If a figure of the other system is missing, the mark is open, and the report has the reason.
//	B9  Rows of Kubernetes do the work of three apiservers for the objects of a number of nodes.
//	    Writes are due at fixed times, and the values are compressible and have the sizes of real
//	    objects. If 600 writes of a kind are pending, further ones wait in the generator, and this
//	    time counts. So does the waiting time of writes that have not started at the end. The row
//	    fails if an apiserver misses a write. If etcd fails, the marks are open. As with kubeadm,
//	    clients and members have certificates, and each apiserver has a member of its own.
//	    The requests are those of Kubernetes 1.37. With 1.38, watches have no prev_kv, a conflict
//	    waits for the watch cache, and there is a consistent get for each write of a pod.
//	B10 A delay of syncs or between members is added from outside, in the same way for both
//	    systems. It costs the generator CPU time, and the servers some context switches.
//	    It is uneven, except in members-put-1 and members-get-1, which subtract it.
//	B11 In the rows fault-*, etcd's Go client has all endpoints and a timeout of 2 s. Seccomp holds
//	    the system calls of a disk's fault, and a firewall in a network namespace drops packets.
//	B12 The floor is a program with the physical work of a cluster and no store: the same
//	    connections, one sync for each member and batch, the answers and the events. It gets the same
//	    load, without conflicts. Where clients wait for their answers, it reaches a higher rate.
//	    No mark depends on it, so it runs once, however often the row is repeated.
//
// The machine should do nothing else meanwhile.
package rows

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"holdfast/bench/chart"
	"holdfast/bench/floor"
	"holdfast/bench/gate"
	"holdfast/bench/kubeload"
	"holdfast/bench/record"
	"holdfast/bench/systems"
)

// ServeIfAsked does not return if the arguments make this program a server or a light client.
func ServeIfAsked() {
	systems.ServeEtcdIfAsked()
	if len(os.Args) < 2 {
		return
	}
	switch os.Args[1] {
	case lightCommand:
		if err := runLightClient(os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	case floor.Command:
		fmt.Fprintln(os.Stderr, floor.Serve(os.Args[2:]))
		os.Exit(1)
	}
}

// settings has the values of the flags.
type settings struct {
	rows    string
	short   bool
	json    bool
	repeats int // 0 leaves it to repeatsOf
	dir     string
	binary  string
	with    string
	peer    string
	profile string
	alone   bool
	scale   scale
	shape   shape
	chart   string
	given   []string // names of the flags on the command line
	method  string
	records *record.Run // or nil

	baseline bool // the peer is gate.Baseline
}

func (s settings) peerIsEtcd() bool { return s.peer == "" && !s.baseline }

func parse(args []string) (settings, error) {
	var s settings
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.StringVar(&s.rows, "rows", marksGroup,
		"rows to run, separated by commas: \"marks\" are those of the marks, \"all\" has some more, "+
			"\"bounds\" are those that can fail a run, "+
			"\"cost\" look for work that is cheaper on etcd, \"space\" measure disk use under steady load, "+
			"\"members\" are those of three members, \"fault\" those in which one of them half lives, "+
			"which need root and nft, \"kube\" those of a Kubernetes control plane, which take hours without -short; "+
			strings.Join(rowNames(), ", "))
	flags.BoolVar(&s.short, "short", false, "little work, in about three minutes: ratios are worth something, single figures little")
	flags.BoolVar(&s.json, "json", false, "print JSON with the figures of each run, instead of a table")
	flags.IntVar(&s.repeats, "repeats", 0, "how often each row runs, holdfast and etcd in turn; medians are printed "+
		"(default 3; 1 with -short, and for long rows such as kube-*)")
	flags.StringVar(&s.dir, "dir", os.TempDir(), "where the data goes; its disk is measured, so it must not be a memory file system")
	flags.StringVar(&s.binary, "holdfast", os.Getenv("HOLDFAST_BINARY"), "the holdfast program (default: built from the module around this one)")
	flags.StringVar(&s.with, "with", "", "more flags for Holdfast, separated by blanks, though not for -peer; the marks are meant without them")
	flags.StringVar(&s.peer, "peer", "", "another holdfast program, which takes the place of etcd: the same work on two builds, in turn")
	flags.BoolVar(&s.baseline, "baseline", false, fmt.Sprintf(
		"release %s takes the place of etcd, and the run fails for a time that is %g times as long in each pair",
		gate.Baseline, gate.Slowdown))
	flags.StringVar(&s.profile, "profile", "", "a directory for processor profiles of Holdfast; the figures are worth less with it")
	alone := flags.Bool("alone", false, "leave out etcd")
	lasting := flags.Duration("lasting", 0, "how long the rows of a Kubernetes control plane write, instead of 15 minutes or one with -short; they compact after each quarter of it; also how long a fault lasts, at least 6s")
	keys := flags.Int("keys", 0, "keys of the rows that fill a large store, instead of what the row's name and -short say")
	megabytes := flags.Int("megabytes", 0, "values of the rows cost-*, instead of 200, or 50 with -short; try 2000. "+
		"The rows space-* write twenty times as much")
	flags.IntVar(&s.shape.members, "members", 0, "members of the rows kube-*, 1 or 3, instead of the row's own number")
	flags.BoolVar(&s.shape.encrypted, "encrypted-values", false, "in the rows kube-*, write values that do not compress, like those that an apiserver has encrypted")
	flags.StringVar(&s.shape.release, "kubernetes", "", "in the rows kube-*, send the requests of this release, 1.37 or 1.38, instead of the row's own")
	flags.DurationVar(&s.shape.syncDelay, "sync-delay", 0,
		"add an uneven delay with this mean to every sync in the rows members-* and kube-*; a cloud disk takes 1ms")
	flags.DurationVar(&s.shape.roundTrip, "round-trip", 0,
		"add an uneven delay with this mean to every round trip between members; in a cloud's region it takes 500us")
	flags.StringVar(&s.chart, "chart", "", "write a chart of the rows members-timeline and fault-* to this SVG file")
	if err := flags.Parse(args); err != nil {
		return s, err
	}
	flags.Visit(func(f *flag.Flag) { s.given = append(s.given, f.Name) })
	s.method = methodOf(flags)
	if flags.NArg() > 0 {
		return s, fmt.Errorf("there are no arguments besides flags, but %q was given", flags.Args())
	}
	if m := s.shape.members; m != 0 && m != 1 && m != systems.ClusterSize || s.shape.syncDelay < 0 ||
		s.shape.roundTrip < 0 {
		return s, errors.New("-members must be 1 or 3, and delays must not be negative")
	}
	if r := s.shape.release; r != "" && r != kubeload.Release137 && r != kubeload.Release138 {
		return s, errors.New("-kubernetes must be 1.37 or 1.38")
	}
	s.scale = fullScale
	if s.short {
		s.scale = shortScale
	}
	s.scale.Given, s.scale.Megabytes = *keys, cmp.Or(*megabytes, s.scale.Megabytes)
	if s.alone = *alone; s.alone && s.peer != "" {
		return s, errors.New("-alone leaves out what -peer names")
	}
	if s.baseline {
		s.repeats = cmp.Or(s.repeats, gate.Pairs)
		if s.alone || s.peer != "" || s.repeats < gate.Pairs {
			return s, fmt.Errorf("-baseline needs %d repeats, and combines with neither -alone nor -peer", gate.Pairs)
		}
	}
	if *lasting < 0 || *keys < 0 || *megabytes < 0 || s.repeats < 0 {
		return s, errors.New("-lasting, -keys, -megabytes and -repeats must not be negative")
	}
	if *lasting > 0 {
		s.scale.Cluster, s.scale.Compaction = *lasting, *lasting/4
		s.scale.Fault = max(*lasting, 2*faultGrace)
	}
	return s, nil
}

// repeatsOf returns how often a row runs on each system.
func (s settings) repeatsOf(r row) int {
	switch {
	case s.repeats > 0:
		return s.repeats
	case s.short || r.once:
		return 1
	default:
		return 3
	}
}

// Run runs the command with its flags.
func Run(args []string) error {
	s, err := parse(args)
	if err == flag.ErrHelp {
		return nil
	}
	if err != nil {
		return err
	}
	chosen, err := chooseRows(s.rows)
	if err != nil {
		return err
	}
	if err := checkFlagsApply(s.given, chosen); err != nil {
		return err
	}
	if s.chart != "" {
		if _, err := os.Stat(filepath.Dir(s.chart)); err != nil {
			return fmt.Errorf("-chart: %w", err)
		}
	}
	dir, err := os.MkdirTemp(s.dir, "holdfast-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	compared, err := bothSystems(s)
	if err != nil {
		return err
	}
	s.records = beginRecord(s, compared[1])
	report, err := measure(ctx, s, dir, compared, chosen)
	if err == nil {
		err = report.measureLastRelease(ctx, dir)
	}
	if err != nil {
		if report != nil && len(report.order) > 0 {
			// the measurements may have taken hours
			_ = report.writeTable(os.Stderr)
		}
		return err
	}
	if s.chart != "" {
		if err := chart.Write(s.chart, []string{compared[0].Name, compared[1].Name}, report.timelines); err != nil {
			return errors.Join(err, report.writeTable(os.Stderr))
		}
	}
	return report.conclude(os.Stdout)
}

// rowsOfFlags has the patterns of the rows that use a flag. Other flags apply to all rows.
var rowsOfFlags = map[string][]string{
	"chart":            {"members-timeline", "fault-*"},
	"encrypted-values": {"kube-start", "kube-[0-9]*"},
	"keys":             {"archive-restore", "compaction", "count", "encrypted-read", "follow", "growth", "large", "members-catch-up", "memory", "pages", "restart"},
	"kubernetes":       {"kube-[0-9]*"},
	"lasting":          {"kube-[0-9]*", "fault-*"},
	"megabytes":        {"cost-*", "space-*"},
	"members":          {"kube-*"},
	"round-trip":       {"members-*", "kube-*", "archive-put"},
	"sync-delay":       {"members-*", "kube-*", "archive-put"},
}

// checkFlagsApply refuses a flag that none of the chosen rows uses.
func checkFlagsApply(given []string, chosen []row) error {
	for _, name := range given {
		patterns := rowsOfFlags[name]
		uses := func(r row) bool {
			return slices.ContainsFunc(patterns, func(pattern string) bool {
				matches, _ := path.Match(pattern, r.name) // the patterns are valid
				return matches
			})
		}
		if patterns != nil && !slices.ContainsFunc(chosen, uses) {
			return fmt.Errorf("-%s needs one of these rows: %s", name, strings.Join(patterns, ", "))
		}
	}
	return nil
}

// marksGroup is the name of the group of rows that the table of marks needs.
const marksGroup = "marks"

// boundsGroup is the name of the group of rows that have a bound.
const boundsGroup = "bounds"

func inGroup(r row, group string) bool {
	switch group {
	case marksGroup:
		return !r.extra
	case boundsGroup:
		return slices.ContainsFunc(bounds(settings{}), func(m mark) bool { return m.Row == r.name })
	}
	return group == "all" || strings.HasPrefix(r.name, group+"-")
}

// chooseRows returns the rows for a list of names.
func chooseRows(names string) ([]row, error) {
	var chosen []row
	for name := range strings.SplitSeq(names, ",") {
		groups := []string{"all", marksGroup, boundsGroup, membersGroup, kubeGroup, faultGroup, costGroup, spaceGroup}
		if slices.Contains(groups, name) {
			for _, r := range rows {
				if inGroup(r, name) && !slices.ContainsFunc(chosen, func(c row) bool { return c.name == r.name }) {
					chosen = append(chosen, r)
				}
			}
			continue
		}
		i := slices.IndexFunc(rows, func(r row) bool { return r.name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no row %q; there are %s", name, strings.Join(rowNames(), ", "))
		}
		chosen = append(chosen, rows[i])
	}
	return chosen, nil
}

// measure runs the rows with their repetitions. The systems alternate, and so does the one that
// runs first. If a row fails, it returns the report of the previous rows with the error.
func measure(ctx context.Context, s settings, dir string, compared []systems.System, chosen []row) (*report, error) {
	r := newReport(s, dir, compared)
	floor, err := floorSystem()
	if err != nil {
		return nil, err
	}
	for _, row := range chosen {
		if row.large && s.short && s.rows == marksGroup {
			if err := r.leaveOut(row.name); err != nil {
				return nil, err
			}
			continue
		}
		for repeat := range s.repeatsOf(row) {
			order := slices.Clone(compared)
			if row.floor && repeat == 0 {
				order = append(order, floor)
			}
			if repeat%2 == 1 {
				slices.Reverse(order)
			}
			for _, system := range order {
				if err := ctx.Err(); err != nil {
					return nil, err
				}
				if (row.alone || s.alone) && !system.Ours && !system.Floor {
					continue
				}
				if err := r.run(ctx, dir, row, system, repeat); err != nil {
					return r, err
				}
			}
		}
		if err := r.save(s.records, row.name); err != nil {
			return r, err
		}
	}
	return r, nil
}

// run runs a row once with one system, and adds its figures.
func (r *report) run(ctx context.Context, dir string, row row, system systems.System, repeat int) error {
	s := r.settings
	fmt.Fprintf(os.Stderr, "%s, %s, %d of %d\n", row.name, system.Name, repeat+1, s.repeatsOf(row))
	t := &trial{row: row.name, scale: s.scale, dir: dir, profile: s.profile, system: system, shape: s.shape,
		timelines: &r.timelines}
	figures, err := row.measure(ctx, t)
	if err == nil {
		figures, err = t.withTurnedAway(figures)
	}
	if err != nil {
		return fmt.Errorf("%s on %s: %w", row.name, system.Name, err)
	}
	r.add(row.name, system, figures)
	return nil
}
