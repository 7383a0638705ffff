package auditlog

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
)

// Line is one line of an audit file. The names of its fields are part of the format.
type Line struct {
	Line        uint64   `json:"line"`
	Time        string   `json:"time"` // of the leader's clock, RFC 3339 in UTC
	Index       uint64   `json:"index"`
	Part        int      `json:"part,omitempty"` // of the entry, from 0
	Revision    int64    `json:"revision,omitempty"`
	User        string   `json:"user,omitempty"`
	Certificate string   `json:"certificate,omitempty"`
	From        string   `json:"from,omitempty"`
	Through     string   `json:"through,omitempty"`
	Via         string   `json:"via,omitempty"` // the member that received the request
	Method      string   `json:"method"`
	Request     string   `json:"request,omitempty"`
	Keys        []string `json:"keys,omitempty"`
	BinaryKeys  [][]byte `json:"binary_keys,omitempty"` // those that are not UTF-8, in base64
	KeyCount    int      `json:"key_count,omitempty"`   // if there are more than MaxKeys
	Deleted     int      `json:"deleted,omitempty"`     // how many of the keys
	Leases      []string `json:"leases,omitempty"`
	Result      string   `json:"result"`             // "ok", or why it was refused
	Previous    string   `json:"previous,omitempty"` // of an AuditFile: the chain before it
	Data        string   `json:"data,omitempty"`     // of an AuditFile: Options.Data
	Format      int      `json:"format,omitempty"`   // of an AuditFile: the version of the format, if it is not 1

	// An AuditFile line describes the lines before it, so that a reader can leave out their files. See period.go.
	PreviousStart    uint64 `json:"previous_start,omitempty"`    // the number of the first line of the previous file
	PreviousEarliest string `json:"previous_earliest,omitempty"` // the earliest time in that file
	PreviousLatest   string `json:"previous_latest,omitempty"`   // the latest time in that file
	LatestSoFar      string `json:"latest_so_far,omitempty"`     // the latest time in all earlier files

	Chain string `json:"chain,omitempty"`
}

// Methods of lines about the audit itself.
const (
	MethodFile = "AuditFile" // a file begins
	MethodMark = "AuditMark" // a member has recorded the chain of its file in the cluster
	MethodGap  = "AuditGap"  // changes are missing
)

// reasonMoved is the request of an AuditFile line if the previous file was not rotated by the member.
const reasonMoved = "the file before was moved or changed by another program"

// TimeLayout is the layout of Line.Time, in UTC.
const TimeLayout = "2006-01-02T15:04:05.000Z"

// A line names MaxKeys keys, and MaxKeyBytes of each.
const (
	MaxKeys     = 100
	MaxKeyBytes = 4 << 10
)

// Chain is a SHA-256 that covers a line and all lines before it.
type Chain [sha256.Size]byte

func (c Chain) String() string { return hex.EncodeToString(c[:]) }

// ErrLine means that a line is none of an audit file, or that its chain does not follow from the one before.
var ErrLine = errors.New("the line is damaged or was altered")

// ErrNewer means that a file has a later version of the format.
var ErrNewer = errors.New("a newer release has written the file; use a newer build")

const chainField = `,"chain":"`

// appendChained appends l to dst as JSON without a line break. Its last field, "chain", is also returned: the SHA-256 of before,
// the previous line's hash, and of the line without that field.
func (l *Line) appendChained(dst []byte, before Chain) ([]byte, Chain) {
	// The bytes to hash are put together in dst, and the line is then moved over the previous hash.
	start := len(dst)
	dst = append(dst, before[:]...)
	body := len(dst)
	dst = append(l.encode(dst), '}')
	next := Chain(sha256.Sum256(dst[start:]))
	dst = append(dst[:start], dst[body:len(dst)-1]...)
	dst = append(dst, chainField...)
	return append(hex.AppendEncode(dst, next[:]), `"}`...), next
}

// next returns the chain of the line with this body.
func (c Chain) next(body []byte) Chain { return sha256.Sum256(append(c[:], body...)) }

// parse decodes an audit line without its line break. chain is the hash in its last field, and body the line without that field,
// which is what the hash covers. parse does not verify the hash.
func parse(text []byte) (l Line, body []byte, chain Chain, err error) {
	if bytes.Contains(text, []byte(`"format":`)) { // all else may differ in a later format
		var head struct{ Format int }
		if json.Unmarshal(text, &head) == nil && head.Format > 1 {
			return Line{}, nil, Chain{}, fmt.Errorf("%w (format %d)", ErrNewer, head.Format)
		}
	}
	at := len(text) - len(chainField) - 2*sha256.Size - 2
	if at < 0 || string(text[at:at+len(chainField)]) != chainField || json.Unmarshal(text, &l) != nil {
		return Line{}, nil, Chain{}, ErrLine
	}
	if _, err := hex.Decode(chain[:], text[at+len(chainField):len(text)-2]); err != nil || chain.String() != l.Chain {
		return Line{}, nil, Chain{}, ErrLine
	}
	return l, append(text[:at:at], '}'), chain, nil
}
