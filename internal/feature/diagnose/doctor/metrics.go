package doctor

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/common/expfmt"
	metricmodel "github.com/prometheus/common/model"
)

// sample is one line of /metrics: a name with labels, and a value.
type sample struct {
	name   string
	labels map[string]string
	value  float64
}

type samples []sample

// parseMetrics parses the text format of Prometheus. It ignores comments and invalid lines.
func parseMetrics(text string) (all samples) {
	parser := expfmt.NewTextParser(metricmodel.UTF8Validation)
	for line := range strings.Lines(text) { // the parser would stop at an invalid line
		families, err := parser.TextToMetricFamilies(strings.NewReader(strings.TrimSpace(line) + "\n"))
		if err != nil {
			continue
		}
		for name, family := range families {
			s := sample{name, map[string]string{}, family.Metric[0].GetUntyped().GetValue()}
			for _, label := range family.Metric[0].Label {
				s.labels[label.GetName()] = label.GetValue()
			}
			all = append(all, s)
		}
	}
	return all
}

// get returns the first value with this name. If a pair is given, it must be among the labels.
func (all samples) get(name string, pair ...string) (value float64, ok bool) {
	for _, s := range all {
		if s.name == name && (len(pair) < 2 || s.labels[pair[0]] == pair[1]) {
			return s.value, true
		}
	}
	return 0, false
}

// value is like get, but returns 0 for a missing value.
func (all samples) value(name string, pair ...string) float64 {
	value, _ := all.get(name, pair...)
	return value
}

// on reports whether a gauge that is 0 or 1 is set.
func (all samples) on(name string, pair ...string) bool { return all.value(name, pair...) == 1 }

// p99 returns the 99th percentile of a latency, and the number of observations. It prefers the gauges whose names begin with
// recent, which cover the last minutes. etcd and older releases have only the histogram, which counts since the start. pair is an
// optional label name and value.
func (all samples) p99(recent, histogram string, pair ...string) (value float64, count float64) {
	count, ok := all.get(recent+"_observations", pair...)
	if !ok {
		return all.quantile(0.99, histogram, pair...)
	}
	return all.value(recent+"_p99_seconds", pair...), count
}

// bucket is a bucket of a histogram: count observations were at most upTo.
type bucket struct{ upTo, count float64 }

// quantile returns the upper bound of the bucket of a Prometheus histogram that contains a quantile (share, from 0 to 1), and the
// number of observations. pair is an optional label name and value. For observations above the last finite bound, it returns that
// bound.
func (all samples) quantile(share float64, name string, pair ...string) (value float64, count float64) {
	var buckets []bucket
	for _, s := range all {
		if s.name != name+"_bucket" || len(pair) == 2 && s.labels[pair[0]] != pair[1] {
			continue
		}
		upTo, err := strconv.ParseFloat(s.labels["le"], 64)
		if err == nil && !math.IsNaN(upTo) {
			buckets = append(buckets, bucket{upTo, s.value})
		}
	}
	if len(buckets) == 0 {
		return 0, 0
	}
	slices.SortFunc(buckets, func(a, b bucket) int { return cmp.Compare(a.upTo, b.upTo) })
	count = buckets[len(buckets)-1].count
	for i, b := range buckets {
		if b.count >= share*count {
			if math.IsInf(b.upTo, 1) && i > 0 {
				return buckets[i-1].upTo, count
			}
			return b.upTo, count
		}
	}
	return buckets[len(buckets)-1].upTo, count
}

// values returns the distinct values of a label for a name, sorted.
func (all samples) values(name, label string) (found []string) {
	for _, s := range all {
		if v := s.labels[label]; s.name == name && v != "" && !slices.Contains(found, v) {
			found = append(found, v)
		}
	}
	slices.Sort(found)
	return found
}
