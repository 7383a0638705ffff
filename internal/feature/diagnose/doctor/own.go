package doctor

import (
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/holdfastpb"
)

// checkOwnState has the checks that need only one member's state. Each member also runs them on itself, so whatever
// they find becomes an event.
func (f *facts) checkOwnState(r *findingList, m *endpointState) {
	f.checkMember(r, m)
	f.checkMetrics(r, m)
	f.checkOwnCertificates(r, m)
	f.checkOwnSecret(r, m)
}

// OwnFindings returns the sentences of the findings in a member's own state, by their ids. It leaves out a missing
// leader, alarms and a quarantine, for which the member records exact events. It sends no requests.
func OwnFindings(name string, members []*pb.Member, status *pb.StatusResponse, details *holdfastpb.MemberDetails,
	metrics []*dto.MetricFamily) map[string]string {
	m := &endpointState{id: status.Header.MemberId, status: (*clientv3.StatusResponse)(status), details: details,
		metrics: samplesOf(metrics)}
	m.endpoint = name
	f := &facts{limits: DefaultLimits(), now: time.Now(), members: members, endpoints: []*endpointState{m}}
	var r findingList
	f.checkOwnState(&r, m)
	sentences := map[string]string{}
	for _, found := range r.findings {
		if found.ID != "no-leader" && found.ID != "quarantined" {
			sentences[found.ID] = strings.TrimSpace(sentences[found.ID] + " " + found.Sentence)
		}
	}
	return sentences
}

// samplesOf converts gathered metrics. Of a histogram it keeps only the labels, because this release has gauges for the
// recent percentiles.
func samplesOf(families []*dto.MetricFamily) (all samples) {
	for _, family := range families {
		for _, m := range family.Metric {
			s := sample{name: family.GetName(), value: m.GetGauge().GetValue() + m.GetCounter().GetValue()}
			if m.Histogram != nil {
				s.name += "_bucket"
			}
			if len(m.Label) > 0 {
				s.labels = map[string]string{}
			}
			for _, label := range m.Label {
				s.labels[label.GetName()] = label.GetValue()
			}
			all = append(all, s)
		}
	}
	return all
}
