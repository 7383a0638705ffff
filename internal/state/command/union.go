package command

import "slices"

// Union is the keys that are in any of several normalized Spans. It does not copy them, so many unions can share one.
type Union []Spans

// spanWith returns a span that contains key, or nil.
func (u Union) spanWith[K string | []byte](key K) *KeySpan {
	for _, part := range u {
		if span := part.spanAt(key); span != nil && (span.Open || string(key) < span.End) {
			return span
		}
	}
	return nil
}

// Cover is Spans.Cover for a union. Where a span ends within the interval, one of another part must go on.
func (u Union) Cover(i Interval) bool {
	span := u.spanWith(i.Start)
	for span != nil && !span.Open && (i.Shape == From || i.Shape == Span && span.End < string(i.End)) {
		span = u.spanWith(span.End)
	}
	return span != nil
}

// Merged returns the keys of the union as normalized Spans, which the caller must not change.
func (u Union) Merged() Spans {
	if len(u) == 1 {
		return u[0]
	}
	return slices.Clip(slices.Concat(u...).Normalize())
}
