package client

import (
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The library's responses about leases embed their header. So the format protobuf has only that, as in etcdctl.

func grantReply(r *clientv3.LeaseGrantResponse) reply {
	return reply{
		data:   r,
		simple: func(p *printer) { p.line("lease %016x granted with TTL(%ds)", r.ID, r.TTL) },
		fields: func(p *printer) { p.leaseFields(r.ResponseHeader, r.ID, r.TTL) },
	}
}

func keepAliveReply(r *clientv3.LeaseKeepAliveResponse) reply {
	return reply{
		data:   r,
		simple: func(p *printer) { p.line("lease %016x keepalived with TTL(%d)", r.ID, r.TTL) },
		fields: func(p *printer) { p.leaseFields(r.ResponseHeader, r.ID, r.TTL) },
	}
}

func (p *printer) leaseFields(h *pb.ResponseHeader, id clientv3.LeaseID, ttl int64) {
	p.header(h)
	p.id("ID", "%016x", id)
	p.field("TTL", ttl)
}

// timeToLiveReply shows a lease, with its keys if they were asked for.
func timeToLiveReply(r *clientv3.LeaseTimeToLiveResponse, keys bool) reply {
	ended := r != nil && r.GrantedTTL == 0 && r.TTL == -1
	return reply{
		data: r,
		simple: func(p *printer) {
			text := fmt.Sprintf("granted with TTL(%ds), remaining(%ds)", r.GrantedTTL, r.TTL)
			if ended {
				text = "already expired"
			} else if keys {
				text += fmt.Sprintf(", attached keys(%s)", r.Keys)
			}
			p.line("lease %016x %s", r.ID, text)
		},
		table: func(p *printer) {
			header, cells := []string{"lease", "granted", "remaining"}, []any{fmt.Sprintf("%016x", r.ID), fmt.Sprintf("%ds", r.GrantedTTL), fmt.Sprintf("%ds", r.TTL)}
			if ended {
				cells[1], cells[2] = "", "ended"
			}
			if keys {
				var list []string
				for _, key := range r.Keys {
					list = append(list, p.cell(key))
				}
				header, cells = append(header, "keys"), append(cells, strings.Join(list, ", "))
			}
			p.addRow(cells...)
			p.endTable(header...)
		},
		fields: func(p *printer) {
			p.leaseFields(r.ResponseHeader, r.ID, r.TTL)
			p.field("GrantedTTL", r.GrantedTTL)
			for _, key := range r.Keys {
				p.quoted("Key", key)
			}
		},
	}
}

func leasesReply(r *clientv3.LeaseLeasesResponse) reply {
	return reply{
		data: r,
		simple: func(p *printer) {
			var ids []string
			for _, l := range r.Leases {
				ids = append(ids, fmt.Sprintf("%016x", l.ID))
			}
			if p.format == formatSimple {
				p.line("found %d leases", len(ids))
			}
			p.column("lease", ids)
		},
		fields: func(p *printer) {
			p.header(r.ResponseHeader)
			for _, l := range r.Leases {
				p.id("ID", "%016x", l.ID)
			}
		},
	}
}
