package record

import (
	"strings"
	"time"

	"holdfast/internal/lib/event"
)

// beganFinding is a finding as it was first seen.
type beganFinding struct {
	time     int64
	sentence string
}

// SetFindings takes the sentences of the doctor's findings in the member's own state, by their ids. Each is an episode
// while it is among them. Call it every Interval.
func (r *Record) SetFindings(sentences map[string]string) {
	r.periods.Lock()
	defer r.periods.Unlock()
	now := time.Now().UnixMilli()
	for id, sentence := range sentences {
		if _, known := r.periods.findings[id]; !known {
			r.periods.findings[id] = beganFinding{now, strings.TrimSuffix(sentence, ".")}
		}
	}
	for id, began := range r.periods.findings {
		text := began.sentence
		_, lasts := sentences[id]
		if !lasts {
			text += "; that ended after " + lengthOf(began.time, now)
			delete(r.periods.findings, id)
		}
		r.update(&recorded{Time: began.time, Until: now, Lasts: lasts, Kind: string(event.Finding),
			Subject: r.name + " " + id, Topic: id, Text: text})
	}
}
