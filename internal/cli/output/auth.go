package output

import (
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// RoleReply shows the permissions of a role.
func RoleReply(role string, r *pb.AuthRoleGetResponse) Reply {
	return Reply{
		Data:   r,
		Simple: func(p *Printer) { p.permissionLines(role, r) },
		table: func(p *Printer) {
			for _, perm := range r.Perm {
				key, end := perm.GetKey(), perm.GetRangeEnd()
				to := p.Cell(end)
				switch {
				case string(end) == "\x00":
					to = "(all that follow)"
				case len(end) > 0 && len(key) > 0 && string(end) == clientv3.GetPrefixRangeEnd(string(key)):
					to = "(prefix)"
				}
				p.AddRow(role, strings.ToLower(perm.GetPermType().String()), p.Cell(key), to)
			}
			p.EndTable("role", "permission", "key", "up to")
		},
		fields: func(p *Printer) {
			for _, perm := range r.Perm {
				p.Line(`"PermType" :  %s`, perm.GetPermType())
				p.quoted("Key", perm.GetKey())
				p.quoted("RangeEnd", perm.GetRangeEnd())
			}
		},
	}
}

// permissionLines prints the keys that a role may read, and then those that it may write. A range without
// an upper bound has no closing bracket.
func (p *Printer) permissionLines(role string, r *pb.AuthRoleGetResponse) {
	p.Printf("Role %s\n", role)
	for _, side := range []struct {
		title string
		only  authpb.Permission_Type
	}{{"KV Read:", authpb.Permission_READ}, {"KV Write:", authpb.Permission_WRITE}} {
		p.Printf("%s\n", side.title)
		if role == "root" && len(r.Perm) == 0 {
			p.Printf("\t[, <open ended>\n")
		}
		for _, perm := range r.Perm {
			if t := perm.GetPermType(); t != side.only && t != authpb.Permission_READWRITE {
				continue
			}
			key, end := string(perm.GetKey()), string(perm.GetRangeEnd())
			switch end {
			case "":
				p.Printf("\t%s", key)
			case "\x00":
				p.Printf("\t[%s, <open ended>", key)
			default:
				p.Printf("\t[%s, %s)", key, end)
			}
			if end != "" && key != "" && end == clientv3.GetPrefixRangeEnd(key) {
				p.Printf(" (prefix %s)", key)
			}
			p.Printf("\n")
		}
	}
}

// RolesReply lists roles.
func RolesReply(r *pb.AuthRoleListResponse) Reply {
	return Reply{
		Data:   r,
		Simple: func(p *Printer) { p.column("role", r.Roles) },
		fields: func(p *Printer) {
			p.Printf(`"Roles" :`)
			for _, role := range r.Roles {
				p.Printf(" %q", role)
			}
			p.Line("")
		},
	}
}

// UserReply shows the roles of a user.
func UserReply(user string, r *pb.AuthUserGetResponse) Reply {
	return Reply{
		Data: r,
		Simple: func(p *Printer) {
			p.Line("User: %s\n%s", user, strings.Join(append([]string{"Roles:"}, r.Roles...), " "))
		},
		table: func(p *Printer) {
			p.AddRow(user, strings.Join(r.Roles, ", "))
			p.EndTable("user", "roles")
		},
	}
}

// UsersReply lists users.
func UsersReply(r *pb.AuthUserListResponse) Reply {
	return Reply{Data: r, Simple: func(p *Printer) { p.column("user", r.Users) }}
}

// AuthStatusReply shows whether authentication is enabled.
func AuthStatusReply(r *pb.AuthStatusResponse) Reply {
	return Reply{
		Data:   r,
		Simple: func(p *Printer) { p.Line("Authentication Status: %v\nAuthRevision: %d", r.Enabled, r.AuthRevision) },
		table: func(p *Printer) {
			p.AddRow(r.Enabled, r.AuthRevision)
			p.EndTable("enabled", "revision")
		},
	}
}
