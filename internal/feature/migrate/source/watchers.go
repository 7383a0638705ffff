package source

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// This file counts the watchers at the source. etcd's API does not tell them, so it reads each member's /metrics.

const (
	idMetric        = "etcd_server_id"
	watchersMetric  = "etcd_debugging_mvcc_watcher_total"
	maxMetricsBytes = 16 << 20
)

// Watchers are those at one member of the source.
type Watchers struct {
	Member string // its name
	Count  int64  // without the watches of this Source
	Err    error  // why they cannot be counted
}

// OtherWatchers counts the watchers of other clients at each member of the source, also at those that are not among
// the endpoints. A member that has never started is left out.
func (r *Remote) OtherWatchers(ctx context.Context) ([]Watchers, error) {
	asked, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	list, err := pb.NewClusterClient(r.Conn).MemberList(asked, &pb.MemberListRequest{})
	if err != nil {
		return nil, fmt.Errorf("ask for the members: %w", err)
	}
	members := slices.DeleteFunc(list.Members, func(m *pb.Member) bool { return m.Name == "" })
	slices.SortFunc(members, func(a, b *pb.Member) int { return strings.Compare(a.Name, b.Name) })
	s := r.source
	pages := s.readPages(ctx, members)
	counts := make([]Watchers, len(members))
	for i, m := range members {
		counts[i] = Watchers{Member: m.Name}
		counts[i].Count, counts[i].Err = s.othersAt(m, pages)
	}
	return counts, nil
}

// metricsPage is what one URL has answered. It names its member, because a URL may lead to a load balancer, and a
// member may advertise localhost.
type metricsPage struct {
	member   uint64
	watchers int64
	err      error
}

// readPages reads the metrics at the endpoints and at the members' client URLs, all at once.
func (s *Source) readPages(ctx context.Context, members []*pb.Member) map[string]*metricsPage {
	pages := map[string]*metricsPage{}
	for _, u := range s.o.Endpoints {
		pages[u.String()] = &metricsPage{}
	}
	for _, m := range members {
		for _, u := range m.ClientURLs {
			pages[u] = &metricsPage{}
		}
	}
	var reading sync.WaitGroup
	for address, page := range pages {
		reading.Go(func() { page.member, page.watchers, page.err = s.readMetrics(ctx, address) })
	}
	reading.Wait()
	return pages
}

// othersAt returns the number of watchers at a member that are not this Source's.
func (s *Source) othersAt(m *pb.Member, pages map[string]*metricsPage) (int64, error) {
	for _, page := range pages {
		if page.err != nil || page.member != m.ID {
			continue
		}
		others := page.watchers
		if own := s.following.Load(); own != nil && own.member == m.ID && own.open.Err() == nil {
			others--
		}
		if others < 0 { // then the metric has missed watchers, or has counted their end twice
			return 0, fmt.Errorf("its metric %s is %d, which is too low to be right", watchersMetric, page.watchers)
		}
		return others, nil
	}
	var failure error
	for _, u := range m.ClientURLs {
		failure = cmp.Or(failure, pages[u].err)
	}
	return 0, cmp.Or(failure, errors.New("no known URL leads to it"))
}

// readMetrics returns the id and the number of watchers of the member at a URL. It sends no password or token.
func (s *Source) readMetrics(ctx context.Context, address string) (member uint64, watchers int64, err error) {
	u, err := url.Parse(address)
	if err != nil {
		return 0, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, u.JoinPath("metrics").String(), nil)
	if err != nil {
		return 0, 0, err
	}
	config := s.tls.ClientConfig(u.Hostname())
	config.NextProtos = nil // etcd serves its pages over HTTP/1
	response, err := (&http.Transport{TLSClientConfig: config, DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return 0, 0, fmt.Errorf("read %s: %w", request.URL, err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return 0, 0, fmt.Errorf("read %s: the status is %d", request.URL, response.StatusCode)
	}
	if member, watchers, err = parseMetrics(io.LimitReader(response.Body, maxMetricsBytes)); err != nil {
		return 0, 0, fmt.Errorf("read %s: %w", request.URL, err)
	}
	return member, watchers, nil
}

// parseMetrics finds the member's id and the number of its watchers. It parses only their lines.
func parseMetrics(page io.Reader) (member uint64, watchers int64, err error) {
	var wanted strings.Builder
	lines := bufio.NewScanner(page)
	for lines.Scan() {
		if line := lines.Text(); strings.HasPrefix(line, idMetric) || strings.HasPrefix(line, watchersMetric) {
			wanted.WriteString(line + "\n")
		}
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(wanted.String()))
	if err := cmp.Or(lines.Err(), err); err != nil {
		return 0, 0, err
	}
	ids, counts := families[idMetric].GetMetric(), families[watchersMetric].GetMetric()
	if len(ids) != 1 || len(ids[0].Label) != 1 || len(counts) != 1 {
		return 0, 0, fmt.Errorf("it lacks %s or %s", idMetric, watchersMetric)
	}
	member, err = strconv.ParseUint(ids[0].Label[0].GetValue(), 16, 64)
	return member, int64(counts[0].GetUntyped().GetValue()), err
}
