package keyspace

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// Level selects a page of the names directly under a prefix.
type Level struct {
	Prefix    []byte
	Delimiter []byte // empty: every key is a name
	After     []byte // the page begins after this name
	Limit     int
}

// pageBytes bounds the memory of names that are sent together, because a key may be as long as a
// request. The name that crosses the limit is the last one.
const pageBytes = 256 << 10

// Name is a key without the prefix of its level, up to and with the first delimiter.
type Name struct {
	Name     []byte
	IsPrefix bool // it stands for all keys that begin with it
	Stats
	Exact bool // the stats are final
}

// Stats are the totals of a set of keys.
type Stats struct {
	Keys    int64
	Bytes   int64          // of keys and values
	Changed ident.Revision // the latest modification
}

func (f *Stats) add(row mvcc.Row) {
	f.Keys++
	f.Bytes += int64(len(row.Key()) + len(row.Value()))
	f.Changed = max(f.Changed, row.Mod)
}

func (f *Stats) merge(other Stats) {
	f.Keys += other.Keys
	f.Bytes += other.Bytes
	f.Changed = max(f.Changed, other.Changed)
}

// splitName returns the name for rest, a key without the prefix of the level. below reports that the name ends with the delimiter.
func (l *Level) splitName(rest []byte) (name []byte, below bool) {
	if len(l.Delimiter) > 0 {
		if i := bytes.Index(rest, l.Delimiter); i >= 0 {
			return rest[:i+len(l.Delimiter)], true
		}
	}
	return rest, false
}

// nextKey returns the lowest key that may belong to a later name. ends reports that there can be none.
func (l *Level) nextKey(name []byte, below bool) (from []byte, ends bool) {
	whole := slices.Concat(l.Prefix, name)
	if !below {
		return append(whole, 0), false
	}
	from = prefixEnd(whole)
	return from, from == nil
}

// Names lists one page of what lies directly under l.Prefix, as in a directory: keys, with exact stats, and sub-prefixes, without
// stats and at one seek each. more reports whether names follow; long names shorten a page. The key that equals the prefix has an
// empty name, which Limit does not count, because the next page could not begin after an empty name.
func (s *Source) Names(ctx context.Context, l Level) (names []Name, more bool, err error) {
	r, err := s.open(ctx, l.Prefix)
	if err != nil {
		return nil, false, err
	}
	defer r.close()
	from, ends := l.Prefix, false
	if len(l.After) > 0 {
		from, ends = l.nextKey(l.splitName(l.After))
	}
	limit, size := l.Limit, 0
	for ok := !ends && r.seek(from); ok; {
		name, isPrefix := l.splitName(r.key()[len(l.Prefix):])
		if len(name) == 0 {
			limit++
		}
		if len(names) == limit || size >= pageBytes {
			return names, true, nil
		}
		n := Name{Name: bytes.Clone(name), IsPrefix: isPrefix, Exact: !isPrefix}
		if isPrefix {
			next, ends := l.nextKey(n.Name, true)
			ok = !ends && r.seek(next)
		} else {
			n.add(r.walk.Row())
			ok = r.next()
		}
		names, size = append(names, n), size+len(name)
	}
	return names, false, r.err()
}

// Measure computes the stats of the prefixes in a page. It calls report with the names whose stats have changed since the last call,
// several times a second and at the end. An error of report ends it.
func (s *Source) Measure(ctx context.Context, l Level, names []Name, report func([]Name) error) (err error) {
	r, err := s.open(ctx, l.Prefix)
	if err != nil {
		return err
	}
	defer r.close()
	m := measurement{reader: r, names: names, report: report, reportedAt: time.Now()}
	if s.Cache != nil && s.Revision == 0 && s.Readable.Cover(command.PrefixInterval(l.Prefix)) {
		if m.cached, err = s.Cache.at(ctx, s.View); err != nil {
			return err
		}
		m.rangeSize = s.Cache.rangeSize()
		defer func() { // what was read counts, even if the caller has left
			err = cmp.Or(err, s.Cache.add(context.WithoutCancel(ctx), s.View, m.found))
		}()
	}
	for i := range names {
		if !names[i].IsPrefix {
			continue
		}
		if err := m.measure(i, slices.Concat(l.Prefix, names[i].Name)); err != nil {
			return err
		}
	}
	return m.flush(len(names))
}

// measurement adds up the keys of the names of a page.
type measurement struct {
	*reader
	names      []Name
	report     func([]Name) error
	reportedAt time.Time
	first      int // of the names whose stats have changed since
	cached     cachedRanges
	found      []rangeStats // what was read, if it is to be cached
	rangeSize  int64        // the number of keys after which a range ends; 0 if none is cached
}

// flush reports the prefixes before end whose stats have changed.
func (m *measurement) flush(end int) error {
	changed := slices.DeleteFunc(slices.Clone(m.names[m.first:end]), func(n Name) bool { return !n.IsPrefix })
	m.first, m.reportedAt = end, time.Now()
	if len(changed) == 0 {
		return nil
	}
	return m.report(changed)
}

// measure sets the stats of m.names[i] to the totals of the keys that begin with prefix. It takes cached ranges as they are, and
// reads the gaps between them.
func (m *measurement) measure(i int, prefix []byte) error {
	n := &m.names[i]
	n.Stats = Stats{}
	end := string(prefixEnd(prefix))
	for at := string(prefix); ; {
		next := m.cached.next(at, end)
		if at != next.start {
			if err := m.read(i, at, next.start); err != nil {
				return err
			}
		}
		n.merge(next.Stats)
		if at = next.end; at == end {
			break
		}
	}
	n.Exact = true
	if time.Since(m.reportedAt) >= reportInterval {
		return m.flush(i + 1)
	}
	return nil
}

// read adds the keys in [start, end) to the totals of m.names[i], one entry of the listed level. It reports interim
// totals at intervals, and records the totals of every rangeSize keys for the cache.
func (m *measurement) read(i int, start, end string) error {
	s := rangeStats{start: start}
	for ok := m.seek([]byte(start)); ok && (end == "" || string(m.key()) < end); ok = m.next() {
		if m.rangeSize > 0 && s.Keys == m.rangeSize {
			s.end = string(m.key())
			m.names[i].merge(s.Stats)
			m.found = append(m.found, s)
			s = rangeStats{start: s.end}
		}
		s.add(m.walk.Row())
		if m.steps%throttleSteps == 0 && time.Since(m.reportedAt) >= reportInterval {
			withoutOpenRange := m.names[i].Stats // the report includes s, which is added again when it is complete
			m.names[i].merge(s.Stats)
			if err := m.flush(i + 1); err != nil {
				return err
			}
			m.names[i].Stats, m.first = withoutOpenRange, i
		}
	}
	if err := m.err(); err != nil {
		return err
	}
	s.end = end
	m.names[i].merge(s.Stats)
	if m.rangeSize > 0 {
		m.found = append(m.found, s)
	}
	return nil
}
