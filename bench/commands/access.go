package main

import (
	"bytes"
	"fmt"
	"os"
)

// accessRows run among thousands of tenants, users and roles. They come late, so the other rows do not pay for those.
var accessRows = []row{
	{name: "auth load", line: "auth load few.yaml", says: `Created [1-9]\d* entries`, job: linear, secure: true,
		prepare: (*trial).writeAccessFiles},
	{name: "role grant-permission", line: "role grant-permission shared read /motd", says: `updated`, job: linear,
		secure: true, prepare: (*trial).enlargeSharedRole},
	{name: "auth export", line: "auth export", says: `key: /motd`, job: linear, secure: true},
	{name: "auth load --dry-run", line: "auth load many.yaml --dry-run", says: `change 1 and(?s:.*)--if-plan=(?P<plan>\w+)`,
		job: linear, secure: true},
	{name: "auth load --if-plan", line: "auth load many.yaml --if-plan={plan}", says: `changed 1 and`, job: linear,
		secure: true},
	{name: "auth rotate", line: "auth rotate tenant-0 user-0 --out=logins", says: `user-0\.json`, secure: true},
	{name: "auth rotate, again", line: "auth rotate user-0 --out=logins", says: `old password works`, secure: true},
	{name: "auth rotate --finish", line: "auth rotate user-0 --finish --force", says: `has ended`, secure: true},
	{name: "auth credentials", line: "auth credentials", says: `reader-0\W+current`, job: linear, secure: true},
	{name: "tenant list, many", line: "tenant list", says: `/tenant-0/`, job: linear, secure: true},
	{name: "tenant add, among many", line: "tenant add late --out=logins", says: `late\.json`, secure: true},
	{name: "status, many tenants", line: "status", says: `voting member is up`, mayWarn: true, secure: true},
	{name: "page: accounts", page: "accounts", body: `{}`, says: `"reads":"tenant-0"`, job: linear, secure: true},
}

// usersPerRole is how many users there are for each role of a group, and for each permission of the shared role.
const usersPerRole = 5

// writeAccessFiles writes two files that differ only in the size of the role that all tenants and users have.
func (t *trial) writeAccessFiles() error {
	count := t.keys / parts
	if err := os.WriteFile(t.path("few.yaml"), accessFile(count, 1), 0o600); err != nil {
		return err
	}
	return os.WriteFile(t.path("many.yaml"), accessFile(count, max(count/usersPerRole, 2)), 0o600)
}

// accessFile has count tenants, each with a reader, and as many users.
func accessFile(count, sharedPermissions int) []byte {
	var tenants, users, groups, shared bytes.Buffer
	for i := range count {
		fmt.Fprintf(&tenants, "  tenant-%d: {roles: [shared], readers: {reader-%d: {}}}\n", i, i)
		fmt.Fprintf(&users, "  user-%d: {roles: [shared, group-%d]}\n", i, i/usersPerRole)
		if i%usersPerRole == 0 {
			fmt.Fprintf(&groups, "  group-%d: {read: [/logs/%[1]d/], readwrite: [/groups/%[1]d/]}\n", i/usersPerRole)
		}
	}
	for i := range sharedPermissions {
		fmt.Fprintf(&shared, "      - /shared/library-%d/\n", i)
	}
	return fmt.Appendf(nil, "tenants:\n%susers:\n%sroles:\n%s  shared:\n    read:\n%s", &tenants, &users, &groups, &shared)
}

// enlargeSharedRole is no row, because its output has a line for each user and permission.
func (t *trial) enlargeSharedRole() error {
	_, err := t.command(row{line: "auth load many.yaml", says: `changed 1 and`})
	return err
}
