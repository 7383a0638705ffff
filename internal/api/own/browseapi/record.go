package browseapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/feature/diagnose/record"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/parallel"
	"holdfast/internal/state/command"
	"holdfast/internal/state/member"
)

// CallRecord is the peer call that asks for a part of a member's record. A space and "events" or "load" follow.
const CallRecord = "record"

const (
	// recordTimeout is the time limit for another member's part of a response.
	recordTimeout = 3 * time.Second
	// maxPoints limits LoadRequest.Points.
	maxPoints = 1000
	// lastTime, in the year 10889, keeps sums of times from overflowing.
	lastTime = 1 << 48
)

// checkPeriod refuses the times of a request unless they form a period. until may be 0.
func checkPeriod(since, until int64) error {
	if until = cmp.Or(until, lastTime); since < 0 || until < since || until > lastTime {
		return status.Error(codes.InvalidArgument, "since and until must be milliseconds since 1970, in this order")
	}
	return nil
}

// Events serves Browse.Events.
func (b *Service) Events(ctx context.Context, r *holdfastpb.EventsRequest) (*holdfastpb.EventsResponse, error) {
	if r.Limit < 0 || r.Limit > record.MaxEvents {
		return nil, status.Errorf(codes.InvalidArgument, "the limit is %d, but must be from 0 to %d",
			r.Limit, record.MaxEvents)
	}
	if err := checkPeriod(r.Since, r.Until); err != nil {
		return nil, err
	}
	releaseSlot, err := b.slots.Acquire(ctx)
	if err != nil {
		return nil, err
	}
	defer releaseSlot()
	return b.Story(ctx, r)
}

// Story merges the events of all members that answer. It does not check the caller.
func (b *Service) Story(ctx context.Context, r *holdfastpb.EventsRequest) (*holdfastpb.EventsResponse, error) {
	members, err := b.membersByName(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	parts := make([]*holdfastpb.EventsResponse, len(members))
	parallel.Each(members, func(i int, m member.Member) {
		parts[i] = &holdfastpb.EventsResponse{}
		if gaps := b.askRecord(ctx, m, "events", r, parts[i]); gaps != nil {
			parts[i].Gaps = gaps
		}
	})
	story := record.Story(r, parts)
	story.Header = b.host.CurrentHeader()
	return story, nil
}

// Load serves Browse.Load.
func (b *Service) Load(ctx context.Context, r *holdfastpb.LoadRequest) (*holdfastpb.LoadResponse, error) {
	if err := completeLoadRequest(r); err != nil {
		return nil, err
	}
	releaseSlot, err := b.slots.Acquire(ctx)
	if err != nil {
		return nil, err
	}
	defer releaseSlot()
	members, err := b.membersByName(ctx)
	if err != nil {
		return nil, err
	}
	// A long period has more to read, so each of its days adds a second.
	days := min((r.Until-r.Since)/(24*time.Hour).Milliseconds(), 7)
	asking, cancel := context.WithTimeout(ctx, recordTimeout+time.Duration(days)*time.Second)
	defer cancel()
	parts := make([]*holdfastpb.LoadResponse, len(members))
	parallel.Each(members, func(i int, m member.Member) {
		parts[i] = &holdfastpb.LoadResponse{}
		if gaps := b.askRecord(asking, m, "load", r, parts[i]); gaps != nil {
			parts[i] = &holdfastpb.LoadResponse{Gaps: gaps,
				Members: []*holdfastpb.MemberRecord{{Name: record.NameOf(m)}}}
		}
		for _, own := range parts[i].Members {
			own.Id = uint64(m.ID)
		}
	})
	who, readable, err := b.host.Access.ReadableSpans(ctx) // after the wait, so that the permissions are the latest
	if err != nil {
		return nil, rpcerror.Status(err)
	}
	if who.Users.AllowAdmin(who.ID) != nil {
		for _, part := range parts {
			restrictLoad(part, readable)
		}
	}
	response := record.MergeLoad(parts, int(r.Limit))
	response.Header = b.host.CurrentHeader()
	return response, nil
}

// completeLoadRequest checks a request and fills in its defaults.
func completeLoadRequest(r *holdfastpb.LoadRequest) error {
	if r.Points < 0 || r.Points > maxPoints {
		return status.Errorf(codes.InvalidArgument, "points is %d, but must be from 0 to %d", r.Points, maxPoints)
	}
	if err := checkPeriod(r.Since, r.Until); err != nil {
		return err
	}
	limit, err := limitOrDefault(r.Limit, defaultBusiest)
	r.Limit, r.Until = int64(limit), cmp.Or(r.Until, max(r.Since, time.Now().UnixMilli()))
	return err
}

// restrictLoad removes what only the role root may see: users, addresses, slow calls, and keys outside readable.
func restrictLoad(part *holdfastpb.LoadResponse, readable command.Spans) {
	part.Slowest = nil
	part.Clients = slices.DeleteFunc(part.Clients, func(c *holdfastpb.ClientLoad) bool {
		keys := command.NewInterval(c.Key, nil)
		if c.Below {
			keys = command.NewInterval(c.Key, []byte(clientv3.GetPrefixRangeEnd(string(c.Key))))
		}
		return !readable.Cover(keys)
	})
	for _, c := range part.Clients {
		c.User, c.Address, c.SeveralUsers, c.SeveralAddresses = "", "", false, false
	}
}

// membersByName returns the members as this one knows them, without a quorum.
func (b *Service) membersByName(ctx context.Context) ([]member.Member, error) {
	members, err := b.host.Node.Members(ctx, false)
	if err != nil {
		return nil, b.host.ReadFailed(err)
	}
	byName := func(a, b member.Member) int { return cmp.Compare(a.Name, b.Name) }
	return slices.SortedStableFunc(slices.Values(members), byName), nil
}

// askRecord fills response from the record of a member, which may be this one. If that fails, it returns the gap.
func (b *Service) askRecord(ctx context.Context, m member.Member, part string,
	request, response proto.Message) []*holdfastpb.RecordGap {
	encoded, err := proto.Marshal(request)
	switch {
	case err != nil:
	case m.ID == b.host.Node.MemberID():
		encoded, err = b.RecordForPeer(ctx, part, encoded)
	default:
		encoded, err = b.host.CallPeer(ctx, m.ID, CallRecord+" "+part, encoded)
	}
	if err == nil {
		err = proto.Unmarshal(encoded, response)
	}
	if err == nil {
		return nil
	}
	reason := strings.ToValidUTF8(err.Error(), "?")
	if errors.Is(err, context.DeadlineExceeded) {
		reason = "it does not answer in time"
	}
	return []*holdfastpb.RecordGap{{Member: record.NameOf(m), Reason: reason, Silent: true}}
}

// RecordForPeer serves the peer call CallRecord. The member that asks applies its client's permissions.
func (b *Service) RecordForPeer(ctx context.Context, part string, request []byte) ([]byte, error) {
	switch part {
	case "events":
		var r holdfastpb.EventsRequest
		if err := proto.Unmarshal(request, &r); err != nil {
			return nil, err
		}
		return proto.Marshal(b.host.Record.Events(ctx, &r))
	case "load":
		var r holdfastpb.LoadRequest
		if err := cmp.Or(proto.Unmarshal(request, &r), completeLoadRequest(&r)); err != nil {
			return nil, err
		}
		return proto.Marshal(b.host.Record.Load(ctx, &r))
	}
	return nil, fmt.Errorf("the record has no part %q", part)
}
