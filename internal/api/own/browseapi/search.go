package browseapi

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/feature/diagnose/keyspace"
	"holdfast/internal/holdfastpb"
)

// The default limits of Browse.Search and Browse.Largest. The maximum of both is maxNames.
const (
	defaultFound   = 100
	defaultLargest = 20
)

// limitOrDefault validates the limit of a request. For 0 it returns otherwise.
func limitOrDefault(asked int64, otherwise int) (int, error) {
	switch {
	case asked < 0 || asked > maxNames:
		return 0, status.Errorf(codes.InvalidArgument, "the limit is %d, but must be from 0 to %d", asked, maxNames)
	case asked == 0:
		return otherwise, nil
	}
	return int(asked), nil
}

// Search serves Browse.Search: it streams the keys under a prefix that match r.Text, and how many were searched so far.
// Before each message it checks that the caller's rights have not changed.
func (b *Service) Search(
	r *holdfastpb.SearchRequest, stream grpc.ServerStreamingServer[holdfastpb.SearchResponse],
) error {
	limit, err := limitOrDefault(r.Limit, defaultFound)
	if err != nil {
		return err
	}
	q := keyspace.Search{Prefix: r.Prefix, Text: r.Text, ExactCase: r.ExactCase, After: r.After, Limit: limit}
	return b.read(stream.Context(), "result of the search", readPoint{serializable: r.Serializable}, func(b *browseCall, progress func()) error {
		return b.Search(b.ctx, q, func(f keyspace.Found) error {
			if err := b.reauthorise(); err != nil {
				return err
			}
			defer progress()
			return stream.Send(&holdfastpb.SearchResponse{Header: b.header(), Keys: b.namesOf(f.Keys), Searched: f.Searched, All: f.All, More: f.More})
		})
	})
}

// Largest serves Browse.Largest: it streams the largest prefixes and values under a prefix, as far as it has counted.
func (b *Service) Largest(
	r *holdfastpb.LargestRequest, stream grpc.ServerStreamingServer[holdfastpb.LargestResponse],
) error {
	limit, err := limitOrDefault(r.Limit, defaultLargest)
	if err != nil {
		return err
	}
	return b.read(stream.Context(), "list of the largest keys", readPoint{serializable: r.Serializable}, func(b *browseCall, progress func()) error {
		return b.Largest(b.ctx, r.Prefix, r.Delimiter, limit, func(l keyspace.Largest) error {
			if err := b.reauthorise(); err != nil {
				return err
			}
			defer progress()
			return stream.Send(&holdfastpb.LargestResponse{Header: b.header(), Prefixes: b.namesOf(l.Prefixes), Values: b.namesOf(l.Values),
				Searched: l.Searched, All: l.All, Exact: l.Exact})
		})
	})
}
