package accessfile

import (
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
)

// rights has keys that may be read, and keys that may be written.
type rights struct{ read, write command.Spans }

// gains finds what users may do in one state, and may not in another. Each role is compared once, because thousands
// of users can have one with hundreds of permissions.
type gains struct {
	from, to *auth.Snapshot
	byRole   map[string]rights
}

func newGains(from, to *auth.Snapshot) *gains { return &gains{from, to, map[string]rights{}} }

// ofRole returns what a role gains.
func (g *gains) ofRole(name string) rights {
	gained, known := g.byRole[name]
	if !known {
		read, write := g.to.Role(name).Keys()
		oldRead, oldWrite := g.from.Role(name).Keys()
		gained = rights{read.Without(oldRead), write.Without(oldWrite)}
		g.byRole[name] = gained
	}
	return gained
}

// ofUser describes what a user gains.
func (g *gains) ofUser(name string) []string {
	old, u := g.from.User(name), g.to.User(name)
	switch {
	case u == nil || g.from.IsRoot(name):
		return []string{}
	case g.to.IsRoot(name):
		return []string{"the role root"}
	}
	var read, write, oldRead, oldWrite command.Union
	if old != nil {
		oldRead, oldWrite = old.Keys()
	}
	for _, role := range u.Roles {
		var r rights
		if old != nil && old.HasRole(role) {
			r = g.ofRole(role)
		} else {
			r.read, r.write = g.to.Role(role).Keys()
		}
		read, write = append(read, r.read), append(write, r.write)
	}
	return rights{beyond(read, oldRead), beyond(write, oldWrite)}.lines()
}

// beyond returns the keys that are not in others.
func beyond(keys, others command.Union) command.Spans {
	rest := keys.Merged()
	for _, part := range others {
		rest = rest.Without(part)
	}
	return rest
}

// lines describes r.
func (r rights) lines() []string {
	lines := []string{}
	onlyRead := r.read.Without(r.write)
	for t, spans := range []command.Spans{
		command.Read: onlyRead, command.Write: r.write.Without(r.read), command.ReadWrite: r.read.Without(onlyRead),
	} {
		for _, span := range spans {
			lines = append(lines, describe(command.Permission{Type: command.PermissionType(t), Interval: keysOf(span)}))
		}
	}
	return lines
}

// keysOf is the reverse of Spans.Add.
func keysOf(span command.KeySpan) command.Interval {
	keys := command.Interval{Shape: command.Span, Start: []byte(span.Start), End: []byte(span.End)}
	if span.Open {
		keys.Shape, keys.End = command.From, nil
	} else if span.End == span.Start+"\x00" {
		keys.Shape, keys.End = command.Point, nil
	}
	return keys
}
