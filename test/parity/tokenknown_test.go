package parity

import (
	"slices"
	"strings"
)

const (
	invalidToken     = "Unauthenticated: etcdserver: invalid auth token"
	oldRevision      = "etcdserver: revision of auth store is old"
	outdatedToken    = "InvalidArgument: " + oldRevision
	permissionDenied = "PermissionDenied: etcdserver: permission denied"
)

// A tokenDifference is an accepted difference of TestTokens. docs/compat.md and docs/reference/differences.md list
// them too.
type tokenDifference struct {
	reason string
	covers func(tokenCell) bool
}

var tokenDifferences = []tokenDifference{
	{
		reason: "etcd refuses a JWT for keys after any change of users or roles, and clients that do not log in " +
			"again lose their leases. Holdfast judges the token by the current permissions, like a simple token.",
		covers: func(c tokenCell) bool {
			refused := strings.HasSuffix(c.etcd, oldRevision) || c.etcd == silentEnd
			return c.jwt && c.age == otherAdded && refused && c.holdfast == "ok"
		},
	},
	{
		reason: "etcd checks the age of a JWT only for keys. So a stolen token of root can still add users after the " +
			"password was changed. Holdfast refuses a token that is older than the password for every call.",
		covers: func(c tokenCell) bool {
			return c.jwt && (c.age == newPassword || c.age == addedAgain) && c.holdfast == outdatedToken
		},
	},
	{
		reason: "etcd lets the JWT of a deleted user make the calls that any user may make. Holdfast denies them. It " +
			"checks that first, so the error also differs where such a call needs further rights.",
		covers: func(c tokenCell) bool {
			forAnyUser := []string{"LeaseGrant", "LeaseTimeToLive", "LeaseLeases", "MemberList", "Status", "Alarm"}
			denied := slices.Contains(forAnyUser, c.method) && c.holdfast == permissionDenied
			return c.jwt && c.age == userDeleted && denied
		},
	},
	{
		reason: "etcd ends a refused Observe without an error, so the client cannot know that it must log in again. " +
			"Holdfast returns the error that Leader returns.",
		covers: func(c tokenCell) bool {
			refusals := []string{"Unknown: etcdserver: invalid auth token", "Unknown: " + oldRevision}
			return c.method == "Observe" && c.etcd == silentEnd && slices.Contains(refusals, c.holdfast)
		},
	},
}
