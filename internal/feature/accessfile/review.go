package accessfile

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
)

// Review is a plan in words: all that a reviewer approves. Scripts read its names in JSON, so they never change.
type Review struct {
	Changes []Change
	Access  []Access
	Notes   []string // sentences about removed tenants, and about who else gets to a new tenant's keys
}

// Change is the change of one entry.
type Change struct {
	Verb    string   `json:"change"` // create, change or delete
	Kind    string   `json:"kind"`   // tenant, user or role
	Name    string   `json:"name"`
	Removed []string `json:"removed"`
	Added   []string `json:"added"`
}

// Access is what one user gains and loses, by all roles together.
type Access struct {
	User  string   `json:"user"`
	Gains []string `json:"gains"`
	Loses []string `json:"loses"`
}

// Review describes p.
func (p *Plan) Review() Review {
	r := Review{Changes: []Change{}, Access: []Access{}, Notes: p.notes()}
	users, roles := slices.Clone(p.Load.DeleteUsers), slices.Clone(p.Load.DeleteRoles)
	for _, u := range p.Load.Users {
		users = append(users, u.Name)
	}
	for _, t := range p.Load.Tenants {
		users = append(users, t.Name)
	}
	for _, role := range p.Load.Roles {
		roles = append(roles, role.Name)
	}
	for _, name := range distinct(users) {
		kind := "user"
		if p.before.Tenant(name) != nil || p.after.Tenant(name) != nil {
			kind = "tenant"
		}
		r.add(kind, name, userLines(p.before, name), userLines(p.after, name))
	}
	for _, name := range distinct(roles) {
		r.add("role", name, roleLines(p.before.Role(name)), roleLines(p.after.Role(name)))
	}
	gained, lost := newGains(p.before, p.after), newGains(p.after, p.before)
	for _, name := range distinct(append(p.before.Users(), p.NewUsers()...)) {
		if p.before.User(name) == p.after.User(name) { // a user is replaced if it or one of its roles changes
			continue
		}
		if a := (Access{name, gained.ofUser(name), lost.ofUser(name)}); len(a.Gains)+len(a.Loses) > 0 {
			r.Access = append(r.Access, a)
		}
	}
	return r
}

func distinct(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

// add adds the change of an entry that has these lines. They are nil if it does not exist.
func (r *Review) add(kind, name string, before, after []string) {
	c := Change{"change", kind, name, without(before, after), without(after, before)}
	switch {
	case before == nil && after == nil: // a tombstone that the same load leaves and deletes
		return
	case before == nil:
		c.Verb = "create"
	case after == nil:
		c.Verb = "delete"
	}
	r.Changes = append(r.Changes, c)
}

func without(lines, others []string) []string {
	others = slices.Sorted(slices.Values(others))
	return slices.DeleteFunc(append([]string{}, lines...), func(line string) bool {
		_, found := slices.BinarySearch(others, line)
		return found
	})
}

func userLines(s *auth.Snapshot, name string) []string {
	if s.User(name) == nil {
		return nil
	}
	lines := []string{}
	if t := s.Tenant(name); t != nil {
		var all []string
		for _, limit := range limits {
			all = append(all, limit.Name+" "+limit.textIn(t.Limits))
		}
		lines = append(lines, "prefix "+Quote(string(t.Prefix)), strings.Join(all, ", "))
	}
	for _, role := range s.User(name).Roles {
		lines = append(lines, "role "+Quote(role))
	}
	return lines
}

func roleLines(role *auth.Role) []string {
	if role == nil {
		return nil
	}
	lines := []string{}
	for _, p := range normalize(role.Permissions) {
		lines = append(lines, describe(p))
	}
	return lines
}

// describe returns a permission in words.
func describe(p command.Permission) string {
	keys, start := p.Interval, Quote(string(p.Interval.Start))
	switch prefix, isPrefix := asPrefix(keys); {
	case isPrefix && len(prefix) == 0:
		return fmt.Sprintf("%v all keys", p.Type)
	case isPrefix && isFolder(prefix):
		return fmt.Sprintf("%v %s", p.Type, start)
	case isPrefix:
		return fmt.Sprintf("%v prefix %s", p.Type, start)
	case keys.Shape == command.Point:
		return fmt.Sprintf("%v key %s", p.Type, start)
	case keys.Shape == command.From:
		return fmt.Sprintf("%v from %s", p.Type, start)
	}
	return fmt.Sprintf("%v from %s to %s", p.Type, start, Quote(string(keys.End)))
}

// Quote returns a name or a key for a line of a preview.
func Quote(s string) string {
	if isSimple(s) {
		return s
	}
	return strconv.Quote(s)
}

func (p *Plan) notes() []string {
	notes := []string{}
	note := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }
	for _, name := range p.Load.DeleteUsers {
		if t := p.before.Tenant(name); t != nil {
			note("The leases of %s end, and their keys go. The other keys under %s stay.", name, Quote(string(t.Prefix)))
		}
	}
	for _, r := range p.Reuses {
		if r.NameUsed {
			note("A removed tenant had the name %s. Its certificates from your own CA become valid for the new user.",
				Quote(r.Name))
		}
		if r.PrefixUsed {
			note("A removed tenant had the prefix %s. New tenants can read what is left there: its keys, "+
				"the history and an archive.", Quote(string(r.Prefix)))
		}
	}
	added := p.newPrefixes()
	for _, name := range p.KeptRoles {
		for _, permission := range normalize(p.after.Role(name).Permissions) {
			if added.Overlap(permission.Interval) {
				note("The role %s is not in the file, and has a permission for keys of a new tenant: %s.",
					Quote(name), describe(permission))
			}
		}
	}
	reached := map[string]command.Spans{} // by role
	for _, name := range p.after.Roles() {
		read, _ := p.after.Role(name).Keys()
		reached[name] = common(read, added)
	}
	for _, name := range p.after.Users() {
		var read command.Union
		for _, role := range p.after.User(name).Roles {
			read = append(read, reached[role])
		}
		others := rights{read: read.Merged().Without(p.file.users[name].ownKeys())}
		if len(others.read) > 0 && !p.after.IsRoot(name) {
			note("The user %s can read keys of a new tenant: %s.", Quote(name),
				strings.Join(others.lines(), ", "))
		}
	}
	return notes
}
