package output

import (
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The library's responses about leases embed their header. So the format protobuf has only that, as in etcdctl.

// GrantReply shows a new lease.
func GrantReply(r *clientv3.LeaseGrantResponse) Reply {
	return Reply{
		Data:   r,
		Simple: func(p *Printer) { p.Line("lease %016x granted with TTL(%ds)", r.ID, r.TTL) },
		fields: func(p *Printer) { p.leaseFields(r.ResponseHeader, r.ID, r.TTL) },
	}
}

// KeepAliveReply shows a renewed lease.
func KeepAliveReply(r *clientv3.LeaseKeepAliveResponse) Reply {
	return Reply{
		Data:   r,
		Simple: func(p *Printer) { p.Line("lease %016x keepalived with TTL(%d)", r.ID, r.TTL) },
		fields: func(p *Printer) { p.leaseFields(r.ResponseHeader, r.ID, r.TTL) },
	}
}

func (p *Printer) leaseFields(h *pb.ResponseHeader, id clientv3.LeaseID, ttl int64) {
	p.header(h)
	p.id("ID", "%016x", id)
	p.field("TTL", ttl)
}

// TimeToLiveReply shows a lease, with its keys if they were asked for.
func TimeToLiveReply(r *clientv3.LeaseTimeToLiveResponse, withKeys bool) Reply {
	ended := r != nil && r.GrantedTTL == 0 && r.TTL == -1 // the answer for an expired or unknown lease
	return Reply{
		Data: r,
		Simple: func(p *Printer) {
			text := fmt.Sprintf("granted with TTL(%ds), remaining(%ds)", r.GrantedTTL, r.TTL)
			if ended {
				text = "already expired"
			} else if withKeys {
				text += fmt.Sprintf(", attached keys(%s)", r.Keys)
			}
			p.Line("lease %016x %s", r.ID, text)
		},
		table: func(p *Printer) {
			header, cells := []string{"lease", "granted", "remaining"}, []any{fmt.Sprintf("%016x", r.ID), fmt.Sprintf("%ds", r.GrantedTTL), fmt.Sprintf("%ds", r.TTL)}
			if ended {
				cells[1], cells[2] = "", "ended"
			}
			if withKeys {
				var list []string
				for _, key := range r.Keys {
					list = append(list, p.Cell(key))
				}
				header, cells = append(header, "keys"), append(cells, strings.Join(list, ", "))
			}
			p.AddRow(cells...)
			p.EndTable(header...)
		},
		fields: func(p *Printer) {
			p.leaseFields(r.ResponseHeader, r.ID, r.TTL)
			p.field("GrantedTTL", r.GrantedTTL)
			for _, key := range r.Keys {
				p.quoted("Key", key)
			}
		},
	}
}

// LeasesReply lists leases.
func LeasesReply(r *clientv3.LeaseLeasesResponse) Reply {
	return Reply{
		Data: r,
		Simple: func(p *Printer) {
			var ids []string
			for _, l := range r.Leases {
				ids = append(ids, fmt.Sprintf("%016x", l.ID))
			}
			if p.Format == Simple {
				p.Line("found %d leases", len(ids))
			}
			p.column("lease", ids)
		},
		fields: func(p *Printer) {
			p.header(r.ResponseHeader)
			for _, l := range r.Leases {
				p.id("ID", "%016x", l.ID)
			}
		},
	}
}

// OwnedLeasesReply lists leases, each with its owner if it has one.
func OwnedLeasesReply(r *clientv3.LeaseLeasesResponse, owners map[clientv3.LeaseID]string) Reply {
	leases := []Object{}
	for _, l := range r.Leases {
		leases = append(leases, Object{"id": l.ID, "owner": owners[l.ID]})
	}
	return Reply{
		Data: Object{"leases": leases},
		Simple: func(p *Printer) {
			p.Line("found %d leases", len(r.Leases))
			for _, l := range r.Leases {
				p.Line("%s", strings.TrimSpace(fmt.Sprintf("%016x %s", l.ID, owners[l.ID])))
			}
		},
		table: func(p *Printer) {
			for _, l := range r.Leases {
				p.AddRow(fmt.Sprintf("%016x", l.ID), owners[l.ID])
			}
			p.EndTable("lease", "owner")
		},
	}
}
