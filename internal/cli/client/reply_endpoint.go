package client

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/lib/shell"
)

// endpointFormats lacks protobuf, because the replies of single endpoints are several messages.
const endpointFormats = withFields | withEtcdctlTable

// endpointStatus is the status of one endpoint.
type endpointStatus struct {
	Endpoint string             `json:"Endpoint"`
	Status   *pb.StatusResponse `json:"Status"`
}

// endpointHash is the hash of an endpoint's keys with their history.
type endpointHash struct {
	Endpoint string             `json:"Endpoint"`
	HashKV   *pb.HashKVResponse `json:"HashKV"`
}

// endpointHealth reports whether a member answers a linearizable read and has no alarms.
type endpointHealth struct {
	Endpoint string `json:"endpoint"`
	Health   bool   `json:"health"`
	Took     string `json:"took"` // duration of the read in Go's format; empty if the client could not be created
	Error    string `json:"error,omitempty"`
}

func healthReply(all []endpointHealth) reply {
	return reply{
		data: all,
		simple: func(p *printer) {
			stdout, stderr := p.cmd.OutOrStdout(), p.cmd.ErrOrStderr()
			well, ill := &errWriter{w: stdout}, &errWriter{w: stderr}
			out, problems := screenOf(p.cmd, stdout), screenOf(p.cmd, stderr)
			for _, h := range all {
				if h.Error == "" {
					well.printf("%s is %s: successfully committed proposal: took = %s\n", out.text(h.Endpoint), out.paint(green, "healthy"), h.Took)
				} else {
					ill.printf("%s is %s: failed to commit proposal: %s\n", problems.text(h.Endpoint), problems.paint(red, "unhealthy"), problems.text(h.Error))
				}
			}
			p.fail(errors.Join(well.err, ill.err))
		},
		table: func(p *printer) {
			var rows [][]string
			out := screenOf(p.cmd, p.cmd.OutOrStdout())
			for _, h := range all {
				health := out.paint(red, "false")
				if h.Health {
					health = out.paint(green, "true")
				}
				rows = append(rows, row(h.Endpoint, health, h.Took, h.Error))
			}
			p.fail(Table(p.cmd, []string{"endpoint", "health", "took", "error"}, rows))
		},
		fields: func(p *printer) {
			for _, h := range all {
				p.quoted("Endpoint", h.Endpoint)
				p.field("Health", h.Health)
				p.field("Took", h.Took)
				p.field("Error", h.Error)
				p.line("")
			}
		},
	}
}

func statusReply(all []endpointStatus) reply {
	return reply{
		data:   all,
		simple: func(p *printer) { p.commaLines(statusRows(all)) },
		table: func(p *printer) {
			header, rows := statusRows(all)
			if tableOf(p.cmd).fitted() {
				header, rows = shortStatusRows(all)
			}
			p.fail(Table(p.cmd, header, rows))
		},
		fields: func(p *printer) {
			for _, e := range all {
				p.header(e.Status.GetHeader())
				p.quoted("Version", e.Status.GetVersion())
				p.quoted("StorageVersion", e.Status.GetStorageVersion())
				p.field("DBSize", e.Status.GetDbSize())
				p.field("DBSizeInUse", e.Status.GetDbSizeInUse())
				p.field("DBSizeQuota", e.Status.GetDbSizeQuota())
				p.field("Leader", e.Status.GetLeader()) // decimal even with --hex, as in etcdctl
				p.field("IsLearner", e.Status.GetIsLearner())
				p.field("RaftIndex", e.Status.GetRaftIndex())
				p.field("RaftAppliedIndex", e.Status.GetRaftAppliedIndex())
				p.field("Errors", e.Status.GetErrors())
				p.quoted("Endpoint", e.Endpoint)
				p.quoted("DowngradeTargetVersion", e.Status.GetDowngradeInfo().GetTargetVersion())
				p.field("DowngradeEnabled", e.Status.GetDowngradeInfo().GetEnabled())
				p.line("")
			}
		},
	}
}

// shortStatusRows returns the most important columns, which fit into 80 characters.
func shortStatusRows(all []endpointStatus) (header []string, rows [][]string) {
	header = []string{"endpoint", "ID", "version", "db size", "role"}
	troubled := slices.ContainsFunc(all, func(e endpointStatus) bool { return len(e.Status.GetErrors()) > 0 })
	if troubled {
		header = append(header, "errors")
	}
	for _, e := range all {
		r := e.Status
		role := "follower"
		switch {
		case r.GetLeader() == r.GetHeader().GetMemberId():
			role = "leader"
		case r.GetIsLearner():
			role = "learner"
		}
		cells := []string{e.Endpoint, strconv.FormatUint(r.GetHeader().GetMemberId(), 16), r.GetVersion(), shell.Size(r.GetDbSize()), role}
		if troubled {
			cells = append(cells, strings.Join(r.GetErrors(), ", "))
		}
		rows = append(rows, cells)
	}
	return header, rows
}

func statusRows(all []endpointStatus) (header []string, rows [][]string) {
	header = []string{
		"endpoint", "ID", "version", "storage version", "db size", "in use", "percentage not in use", "quota",
		"is leader", "is learner", "raft term", "raft index", "raft applied index", "errors",
		"downgrade target version", "downgrade enabled",
	}
	for _, e := range all {
		r := e.Status
		rows = append(rows, row(
			e.Endpoint, fmt.Sprintf("%x", r.GetHeader().GetMemberId()), r.GetVersion(), r.GetStorageVersion(),
			shell.Size(r.GetDbSize()), shell.Size(r.GetDbSizeInUse()), fmt.Sprintf("%d%%", percentFree(r.GetDbSize(), r.GetDbSizeInUse())), shell.Size(r.GetDbSizeQuota()),
			r.GetLeader() == r.GetHeader().GetMemberId(), r.GetIsLearner(), r.GetRaftTerm(), r.GetRaftIndex(), r.GetRaftAppliedIndex(),
			strings.Join(r.GetErrors(), ", "), r.GetDowngradeInfo().GetTargetVersion(), r.GetDowngradeInfo().GetEnabled()))
	}
	return header, rows
}

// percentFree returns the unused share of size in percent, rounded up. Old servers may report no
// size. The result is then 0.
func percentFree(size, used int64) int64 {
	if size <= 0 {
		return 0
	}
	return 100 - used*100/size
}

func hashReply(all []endpointHash) reply {
	header, rows := []string{"endpoint", "hash", "hash_revision"}, [][]string(nil)
	for _, e := range all {
		rows = append(rows, row(e.Endpoint, e.HashKV.GetHash(), e.HashKV.GetHashRevision()))
	}
	return reply{
		data:   all,
		simple: func(p *printer) { p.commaLines(header, rows) },
		table:  func(p *printer) { p.fail(Table(p.cmd, header, rows)) },
		fields: func(p *printer) {
			for _, e := range all {
				p.header(e.HashKV.GetHeader())
				p.quoted("Endpoint", e.Endpoint)
				p.field("Hash", e.HashKV.GetHash())
				p.field("HashRevision", e.HashKV.GetHashRevision())
				p.line("")
			}
		},
	}
}
