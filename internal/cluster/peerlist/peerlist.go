// Package peerlist lets a list of peer URLs (--peers) decide who is a member. A member without data founds the cluster
// with the others, or asks the leader for admission. The leader admits listed newcomers and removes unlisted members.
//
// Invariants:
//
//	H1  An empty directory never takes over the id of a member that has run.
//	H2  A cluster is founded only after every listed member has answered that it is empty and has the same list.
//	H3  Silence alone removes no voter. It must also be gone from the list, or a newcomer must claim its URL.
//	H4  Every change goes through the leader and the strict member.Check. A lost majority is never repaired.
//
// Founding has two rounds. A member that finds all others empty pledges: it records the list in its directory. When all
// have pledged, they create their members. So a pledge proves that a directory is older than the cluster and has never
// held a member. That tells a slow founder, which may take its id, from an emptied one, which must be admitted.
//
// Use: a member without data runs Newcomer.Enter. A running member has a Keeper. docs/formats/cluster.md describes the
// messages between them.
package peerlist

import (
	"context"
	"strconv"
)

// List returns the peer URLs of the current list, sorted. With an error it returns the last good list.
type List func() ([]string, error)

// ID is the id of a cluster or a member in a message, where it is hexadecimal text.
type ID uint64

func (i ID) String() string { return strconv.FormatUint(uint64(i), 16) }

// MarshalText implements encoding.TextMarshaler.
func (i ID) MarshalText() ([]byte, error) { return []byte(i.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (i *ID) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 16, 64)
	*i = ID(n)
	return err
}

// Status is what a member tells newcomers about itself.
type Status struct {
	// Cluster is the cluster whose data the member has. It is 0 for an empty member.
	Cluster ID `json:"cluster,omitempty"`
	// Member is the id of a running member.
	Member ID `json:"member,omitempty"`
	// Leads is the term in which the member leads, or 0.
	Leads uint64 `json:"leads,omitempty"`
	// Ran has the members that it knows to have run, and Removed those that it knows to be removed.
	Ran     []ID `json:"ran,omitempty"`
	Removed []ID `json:"removed,omitempty"`

	// URL is the member's place in its list.
	URL string `json:"url,omitempty"`
	// Planned is the cluster that an empty member's list and token define. Pledged is the one that its pledge defines, or 0.
	Planned ID `json:"planned,omitempty"`
	Pledged ID `json:"pledged,omitempty"`
}

// Request is a newcomer's request for admission.
type Request struct {
	Name string `json:"name"`
	URL  string `json:"peerURL"`
	// MachineMin and MachineMax are the versions of the state machine that the newcomer supports.
	MachineMin uint32 `json:"machineMin"`
	MachineMax uint32 `json:"machineMax"`
	// Attempt is a random number for one start. If an answer is lost, the same request gets the same id again.
	Attempt ID `json:"attempt"`
}

// Admission has the ids with which a newcomer joins.
type Admission struct {
	Cluster ID `json:"cluster"`
	Member  ID `json:"member"`
}

// Network reaches the members at their peer URLs. Each call ends within a few seconds.
type Network interface {
	Status(ctx context.Context, url string) (Status, error)
	Join(ctx context.Context, url string, r Request) (Admission, error)
}
