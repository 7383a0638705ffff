package store

import (
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// These are the families of keys, by first byte. Each family belongs to one package, which alone writes it.
// Each needs a row in Families.
const (
	FamilyMeta      byte = 'm' // store and machine: identity, applied record, cursors
	FamilyVersion   byte = 'v' // mvcc: the versions of keys
	FamilyHistory   byte = 'h' // mvcc: what changed at each revision
	FamilyOrder     byte = 'o' // mvcc: the order of the changes of one revision
	FamilyLease     byte = 'l' // lease
	FamilyAuth      byte = 'a' // auth
	FamilyMember    byte = 'n' // member
	FamilyAlarm     byte = 'x' // alarms
	FamilyChangelog byte = 'j' // changelog: what each entry has changed, and at whose request
)

// A Family is all records whose keys have the same first byte.
type Family struct {
	First byte
	Name  string // as Inspect prints it
	Class Class
}

// Class says what incremental backups, the archive and a restore do with a family. Snapshots and full backups copy
// the families of all classes.
type Class int

const (
	// ClassRecords is users' data without a history. Each incremental backup has all its records, the archive finds
	// their changes by comparison, and a restore keeps them. Such a family must sort before FamilyMeta, because the
	// archive and its restore write these records first, and need the order of keys.
	ClassRecords Class = iota + 1
	// ClassKeys is the users' keys with their history. Package mvcc supplies what has changed since a revision.
	ClassKeys
	// ClassCluster describes one cluster. It is not saved, and a restore deletes what a full backup has of it.
	ClassCluster
	// ClassMeta is single records of several packages. Only the applied record is saved. machine.Inherit decides for
	// each record of a full backup whether a restore keeps it.
	ClassMeta
)

// Families lists all families, in the order in which Inspect prints them. CONTRIBUTING.md says how to add one.
var Families = []Family{
	{FamilyMeta, "meta", ClassMeta},
	{FamilyVersion, "versions", ClassKeys},
	{FamilyHistory, "history", ClassKeys},
	{FamilyOrder, "order", ClassKeys},
	{FamilyLease, "leases", ClassRecords},
	{FamilyAuth, "auth", ClassRecords},
	{FamilyMember, "members", ClassCluster},
	{FamilyAlarm, "alarms", ClassCluster},
	{FamilyChangelog, "notes", ClassCluster},
}

// FamiliesOf returns the first bytes of the families of a class, in the order of their keys.
func FamiliesOf(class Class) (families []byte) {
	for _, f := range Families {
		if f.Class == class {
			families = append(families, f.First)
		}
	}
	slices.Sort(families)
	return families
}

// ClassOf returns the class of a family, or 0 if it is not in the table.
func ClassOf(family byte) Class {
	for _, f := range Families {
		if f.First == family {
			return f.Class
		}
	}
	return 0
}

// FamilyBounds returns bounds for an iterator over a family: its lowest key, and the lowest key
// above it. The slices are new.
func FamilyBounds(family byte) (lower, upper []byte) {
	return []byte{family, 0}, []byte{family + 1, 0}
}

// FamilyOptions returns the options of an iterator over one family.
func FamilyOptions(family byte) *pebble.IterOptions {
	lower, upper := FamilyBounds(family)
	return &pebble.IterOptions{LowerBound: lower, UpperBound: upper}
}
