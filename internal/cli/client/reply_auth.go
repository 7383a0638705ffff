package client

import (
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func roleReply(role string, r *pb.AuthRoleGetResponse) reply {
	return reply{
		data:   r,
		simple: func(p *printer) { p.permissionLines(role, r) },
		table: func(p *printer) {
			for _, perm := range r.Perm {
				key, end := perm.GetKey(), perm.GetRangeEnd()
				to := p.cell(end)
				switch {
				case string(end) == "\x00":
					to = "(all that follow)"
				case len(end) > 0 && len(key) > 0 && string(end) == clientv3.GetPrefixRangeEnd(string(key)):
					to = "(prefix)"
				}
				p.addRow(role, strings.ToLower(perm.GetPermType().String()), p.cell(key), to)
			}
			p.endTable("role", "permission", "key", "up to")
		},
		fields: func(p *printer) {
			for _, perm := range r.Perm {
				p.line(`"PermType" :  %s`, perm.GetPermType())
				p.quoted("Key", perm.GetKey())
				p.quoted("RangeEnd", perm.GetRangeEnd())
			}
		},
	}
}

// permissionLines prints the keys that a role may read, and then those that it may write. A range without
// an upper bound has no closing bracket.
func (p *printer) permissionLines(role string, r *pb.AuthRoleGetResponse) {
	p.printf("Role %s\n", role)
	for _, side := range []struct {
		title string
		only  authpb.Permission_Type
	}{{"KV Read:", authpb.Permission_READ}, {"KV Write:", authpb.Permission_WRITE}} {
		p.printf("%s\n", side.title)
		if role == "root" && len(r.Perm) == 0 {
			p.printf("\t[, <open ended>\n")
		}
		for _, perm := range r.Perm {
			if t := perm.GetPermType(); t != side.only && t != authpb.Permission_READWRITE {
				continue
			}
			key, end := string(perm.GetKey()), string(perm.GetRangeEnd())
			switch end {
			case "":
				p.printf("\t%s", key)
			case "\x00":
				p.printf("\t[%s, <open ended>", key)
			default:
				p.printf("\t[%s, %s)", key, end)
			}
			if end != "" && key != "" && end == clientv3.GetPrefixRangeEnd(key) {
				p.printf(" (prefix %s)", key)
			}
			p.printf("\n")
		}
	}
}

func rolesReply(r *pb.AuthRoleListResponse) reply {
	return reply{
		data:   r,
		simple: func(p *printer) { p.column("role", r.Roles) },
		fields: func(p *printer) {
			p.printf(`"Roles" :`)
			for _, role := range r.Roles {
				p.printf(" %q", role)
			}
			p.line("")
		},
	}
}

func userReply(user string, r *pb.AuthUserGetResponse) reply {
	return reply{
		data: r,
		simple: func(p *printer) {
			p.line("User: %s\n%s", user, strings.Join(append([]string{"Roles:"}, r.Roles...), " "))
		},
		table: func(p *printer) {
			p.addRow(user, strings.Join(r.Roles, ", "))
			p.endTable("user", "roles")
		},
	}
}

func usersReply(r *pb.AuthUserListResponse) reply {
	return reply{data: r, simple: func(p *printer) { p.column("user", r.Users) }}
}

func authStatusReply(r *pb.AuthStatusResponse) reply {
	return reply{
		data:   r,
		simple: func(p *printer) { p.line("Authentication Status: %v\nAuthRevision: %d", r.Enabled, r.AuthRevision) },
		table: func(p *printer) {
			p.addRow(r.Enabled, r.AuthRevision)
			p.endTable("enabled", "revision")
		},
	}
}
