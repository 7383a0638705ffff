package accessfile

import (
	"bytes"
	"encoding/base64"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"holdfast/internal/cluster/tenancy"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
)

// Export writes a state as a file (F2). It leaves out what is a default, and the roles that a load spares.
func Export(to io.Writer, s *auth.Snapshot) error {
	e := exporter{Snapshot: s, readers: map[string][]string{}, implied: map[string]bool{}, held: map[string]bool{}}
	tenantNames, userNames := e.classify()
	tenants, users, roles := mapping(0), mapping(0), mapping(0)
	for _, name := range tenantNames {
		put(tenants, name, e.tenant(s.Tenant(name)))
	}
	for _, name := range userNames {
		put(users, name, e.putRoles(mapping(yaml.FlowStyle), name, ""))
	}
	for _, name := range s.Roles() {
		needed := !isSpared(name) || e.held[name] && name != auth.Root
		if needed && !e.implied[name] {
			put(roles, name, roleNode(s.Role(name)))
		}
	}
	top := mapping(0)
	putUnlessEmpty(top, "tenants", tenants)
	put(top, "users", users) // also if it is empty, because an empty file is refused
	putUnlessEmpty(top, "roles", roles)
	encoder := yaml.NewEncoder(to)
	encoder.SetIndent(2)
	if err := encoder.Encode(top); err != nil {
		return err
	}
	return encoder.Close()
}

type exporter struct {
	*auth.Snapshot
	readers map[string][]string // by their tenants
	implied map[string]bool     // the roles that their tenants and readers imply
	held    map[string]bool     // the roles that somebody has
}

// classify fills the maps, and returns the tenants and the users who are neither tenants nor readers.
func (e *exporter) classify() (tenants, users []string) {
	tenantOf := e.Readers()
	for _, name := range e.Users() {
		u, own := e.User(name), e.Role(name)
		for _, role := range u.Roles {
			e.held[role] = true
		}
		if t := e.Tenant(name); t != nil {
			tenants = append(tenants, name)
			e.implied[name] = u.HasRole(name) && permitsExactly(own, impliedRole(command.ReadWrite, t.Prefix))
		} else if tenant := tenantOf[name]; tenant != "" && name != auth.Root {
			e.readers[tenant], e.implied[name] = append(e.readers[tenant], name), true
		} else {
			users = append(users, name)
		}
	}
	return tenants, users
}

func (e *exporter) tenant(t *auth.Tenant) *yaml.Node {
	entry, readers := mapping(0), mapping(0)
	if !bytes.Equal(t.Prefix, defaultPrefix(t.Name)) {
		put(entry, "prefix", text(string(t.Prefix)))
	}
	for _, limit := range limits {
		if value := limit.textIn(t.Limits); value != limit.textIn(tenancy.Defaults) {
			put(entry, limit.Name, &yaml.Node{Kind: yaml.ScalarNode, Value: value})
		}
	}
	own := t.Name
	if !e.User(t.Name).HasRole(t.Name) || e.Role(t.Name) == nil {
		own = ""
		put(entry, "own-role", &yaml.Node{Kind: yaml.ScalarNode, Value: "false"})
	}
	e.putRoles(entry, t.Name, own)
	for _, name := range e.readers[t.Name] {
		put(readers, name, e.putRoles(mapping(yaml.FlowStyle), name, name))
	}
	putUnlessEmpty(entry, "readers", readers)
	return entry
}

// putRoles adds the roles of a user to its entry, except one that goes without saying, and returns the entry.
func (e *exporter) putRoles(entry *yaml.Node, user, except string) *yaml.Node {
	list := &yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle}
	for _, role := range e.User(user).Roles {
		if role != except {
			list.Content = append(list.Content, text(role))
		}
	}
	putUnlessEmpty(entry, "roles", list)
	return entry
}

// maxInLine is the most permissions that share a line. More are easier to review with a line each.
const maxInLine = 3

func roleNode(role *auth.Role) *yaml.Node {
	entry, permissions := mapping(0), normalize(role.Permissions)
	for _, t := range permissionTypes {
		list := &yaml.Node{Kind: yaml.SequenceNode}
		for _, p := range permissions {
			if p.Type == t {
				list.Content = append(list.Content, keysNode(p.Interval))
			}
		}
		if len(list.Content) <= maxInLine {
			list.Style = yaml.FlowStyle
		}
		putUnlessEmpty(entry, t.String(), list)
	}
	return entry
}

func keysNode(keys command.Interval) *yaml.Node {
	entry := mapping(yaml.FlowStyle)
	switch prefix, isPrefix := asPrefix(keys); {
	case isPrefix && isFolder(prefix):
		return text(string(prefix))
	case isPrefix:
		put(entry, "prefix", text(string(prefix)))
	case keys.Shape == command.Point:
		put(entry, "key", text(string(keys.Start)))
	default:
		put(entry, "from", text(string(keys.Start)))
		if keys.Shape == command.Span {
			put(entry, "to", text(string(keys.End)))
		}
	}
	return entry
}

func mapping(style yaml.Style) *yaml.Node { return &yaml.Node{Kind: yaml.MappingNode, Style: style} }

func put(mapping *yaml.Node, name string, value *yaml.Node) {
	mapping.Content = append(mapping.Content, text(name), value)
}

func putUnlessEmpty(mapping *yaml.Node, name string, value *yaml.Node) {
	if len(value.Content) > 0 {
		put(mapping, name, value)
	}
}

// isSimple reports whether a text needs no quotes in a preview. In a file, the encoder also quotes those like 007.
func isSimple(s string) bool {
	for i, r := range s {
		mayBegin := unicode.IsLetter(r) || unicode.IsNumber(r) || r == '/' || r == '_'
		if !mayBegin && (i == 0 || !strings.ContainsRune(".@-", r)) {
			return false
		}
	}
	return s != ""
}

// text returns a node for any bytes. Double quotes have escapes, so an editor or git cannot change what they hold.
func text(s string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
	switch {
	case !utf8.ValidString(s) || strings.ContainsRune(s, utf8.RuneError): // Read takes that for a wrong encoding
		n.Tag, n.Value = "!!binary", base64.StdEncoding.EncodeToString([]byte(s))
	case !isSimple(s):
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}
