package node

import (
	"fmt"
	"strings"

	"holdfast/internal/lib/ident"
)

// The machine version selects the commands and formats of the replicated state machine. It is raised only when the
// builds of all members support the new one.

// VersionStatus is the machine version of a cluster, and what its members support.
type VersionStatus struct {
	Current uint32
	Members []MemberVersion
}

// MemberVersion is what the build of one member supports.
type MemberVersion struct {
	ID       ident.MemberID
	Name     string
	Observer bool
	Release  string // empty for the member that reports
	Latest   uint32 // its newest machine version; 0 if it is not connected
}

func (m MemberVersion) String() string {
	role := "member"
	if m.Observer {
		role = "observer"
	}
	if m.Name == "" {
		return role + " " + m.ID.String()
	}
	return fmt.Sprintf("%s %v (%q)", role, m.ID, m.Name)
}

// Supported returns the newest version that all members support, or 0 if one is not connected.
func (s VersionStatus) Supported() (version uint32) {
	for i, m := range s.Members {
		if i == 0 || m.Latest < version {
			version = m.Latest
		}
	}
	return version
}

// Allows returns an error that names the members that are not known to support a version, or nil.
func (s VersionStatus) Allows(version uint32) error {
	var reasons []string
	for _, m := range s.Members {
		switch {
		case m.Latest == 0:
			reasons = append(reasons, fmt.Sprintf("%v is not connected: start or remove it", m))
		case m.Latest < version:
			reasons = append(reasons, fmt.Sprintf("%v supports versions up to %d: upgrade it", m, m.Latest))
		}
	}
	if reasons == nil {
		return nil
	}
	return fmt.Errorf("the machine version cannot be raised to %d: %s", version, strings.Join(reasons, "; "))
}

// NeedsVersion returns the error for a request that needs a later machine version than the cluster has.
func NeedsVersion(needed, current uint32) error {
	return fmt.Errorf("%w: this needs version %d, and the cluster has %d; upgrade all members, then run \"holdfast upgrade finish\"",
		ErrOldMachine, needed, current)
}
