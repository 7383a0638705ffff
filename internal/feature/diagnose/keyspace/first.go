package keyspace

import (
	"context"

	"holdfast/internal/state/mvcc"
)

// First calls visit for the first keys under a prefix that the caller may read and that are not below from. It visits
// at most limit keys, and reports whether there are more. A row is valid until visit returns.
func (s *Source) First(ctx context.Context, prefix, from []byte, limit int, visit func(mvcc.Row)) (bool, error) {
	r, err := s.open(ctx, prefix)
	if err != nil {
		return false, err
	}
	defer r.close()
	found := r.seek([]byte(max(string(prefix), string(from))))
	for ; found && limit > 0; limit-- {
		visit(r.walk.Row())
		found = r.next()
	}
	return found, r.err()
}
