// Package record keeps a member's events and load of the last days on its own disk, outside Raft, and merges the
// records of several members.
//
// A record has four series of append-only files: events, backups, periods of 10 seconds and periods of a minute. Each
// series has its own share of the size, so one cannot displace another. docs/dev/formats/record.md has the details:
//
//	file:   magic "HOLDFREC" | version (4 bytes) | frame | frame | ...
//	frame:  length (4) | time (8) | CRC-32C of the body (4) | CRC-32C of these 16 bytes (4) | body (protobuf)
//
// Invariants:
//
//	R1  No request and no start waits for the record's disk. One goroutine writes, and it never syncs.
//	R2  The files stay within the size limit, and the items that wait for the disk within maxQueued for each series.
//	R3  Items that were dropped or damaged are reported: by an event, or as a gap in the response.
//	R4  The record has no values and no passwords. Its texts have no control characters.
//	R5  Merging and folding keep the totals of all measures.
//
// Use: New, then Start when the data directory is open. Pass events to Report, calls to Calls, and every Interval a
// period to AddPeriod and the doctor's findings to SetFindings.
// Close records the stop. Events and Load read one member's record; Story and MergeLoad combine
// the results of several.
package record
