package doctor

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	metricmodel "github.com/prometheus/common/model"
)

// sample is one line of /metrics, without its name.
type sample struct {
	labels map[string]string
	value  float64
}

// samples returns the samples with a name, or all of them for the empty name. Its methods take a name, and optionally
// the name and the value of a label.
type samples func(name string) []sample

// parseMetrics parses the text format of Prometheus. It ignores comments and invalid lines.
func parseMetrics(text string) samples {
	var all []*dto.MetricFamily
	parser := expfmt.NewTextParser(metricmodel.UTF8Validation)
	for line := range strings.Lines(text) { // the parser would stop at an invalid line
		families, err := parser.TextToMetricFamilies(strings.NewReader(strings.TrimSpace(line) + "\n"))
		if err != nil {
			continue
		}
		for _, family := range families {
			all = append(all, family)
		}
	}
	return samplesOf(all)
}

// samplesOf converts gathered metrics. It leaves out whole histograms, which only this release's own members hand over.
// They have gauges for the recent percentiles.
func samplesOf(families []*dto.MetricFamily) samples {
	byName := map[string][]sample{}
	for _, family := range families {
		for _, m := range family.Metric {
			s := sample{value: m.GetUntyped().GetValue() + m.GetGauge().GetValue() + m.GetCounter().GetValue()}
			if len(m.Label) > 0 {
				s.labels = map[string]string{}
			}
			for _, label := range m.Label {
				s.labels[label.GetName()] = label.GetValue()
			}
			if m.Histogram == nil {
				byName[family.GetName()], byName[""] = append(byName[family.GetName()], s), append(byName[""], s)
			}
		}
	}
	return func(name string) []sample { return byName[name] }
}

func (s sample) has(label []string) bool { return len(label) < 2 || s.labels[label[0]] == label[1] }

// find returns the first sample that matches.
func (all samples) find(name string, label ...string) (sample, bool) {
	for _, s := range all(name) {
		if s.has(label) {
			return s, true
		}
	}
	return sample{}, false
}

func (all samples) number(name string, label ...string) maybe[float64] {
	s, found := all.find(name, label...)
	return maybe[float64]{s.value, found}
}

func (all samples) integer(name string, label ...string) maybe[int64] {
	n := all.number(name, label...)
	return maybe[int64]{int64(n.value), n.known}
}

// flag reads a gauge that is 0 for no.
func (all samples) flag(name string, label ...string) tristate {
	n := all.number(name, label...)
	return tristate{n.value != 0, n.known}
}

func (all samples) duration(name string, label ...string) maybe[time.Duration] {
	n := all.number(name, label...)
	return maybe[time.Duration]{seconds(n.value), n.known}
}

func seconds(n float64) time.Duration { return time.Duration(n * float64(time.Second)) }

// latency prefers the gauges whose names begin with recent, which cover the last minutes. etcd has
// only the histogram, which counts since the start.
func (all samples) latency(recent, histogram string, label ...string) latency {
	p99, count := all.quantile(0.99, histogram, label...)
	if n := all.number(recent+"_observations", label...); n.known {
		p99, count = all.number(recent+"_p99_seconds", label...).or(0), n.value
	}
	return latency{seconds(p99), int(count)}
}

// events prefers the gauge recent. etcd has at most the counter total.
func (all samples) events(recent, total string) eventCount {
	e := eventCount{all.integer(recent), all.duration(recent + "_window_seconds")}
	if total == "" {
		return e
	}
	if count := all.integer(total); !e.window.above(0) {
		return eventCount{count: count}
	}
	return e
}

// bucket is a bucket of a histogram: count observations were at most upTo.
type bucket struct{ upTo, count float64 }

// quantile returns the upper bound of the bucket of a histogram that contains a quantile (share, from 0 to 1), and the
// number of observations. For observations above the last finite bound, it returns that bound.
func (all samples) quantile(share float64, name string, label ...string) (value float64, count float64) {
	var buckets []bucket
	for _, s := range all(name + "_bucket") {
		upTo, err := strconv.ParseFloat(s.labels["le"], 64)
		if s.has(label) && err == nil && !math.IsNaN(upTo) {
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
	for _, s := range all(name) {
		if v := s.labels[label]; v != "" && !slices.Contains(found, v) {
			found = append(found, v)
		}
	}
	slices.Sort(found)
	return found
}

// byLabel returns the samples with a name as integers, by the value of a label.
func (all samples) byLabel(name, label string) map[string]int64 {
	values := map[string]int64{}
	for _, s := range all(name) {
		values[s.labels[label]] = int64(s.value)
	}
	return values
}
