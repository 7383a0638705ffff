package doctor

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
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
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if s, ok := parseSample(line); ok {
			all = append(all, s)
		}
	}
	return all
}

// parseSample parses one line of Prometheus's text format.
func parseSample(line string) (s sample, ok bool) {
	end := strings.IndexAny(line, "{ \t")
	if end <= 0 {
		return sample{}, false
	}
	s.name, line = line[:end], line[end:]
	if line[0] == '{' {
		if s.labels, line, ok = parseLabels(line[1:]); !ok {
			return sample{}, false
		}
	}
	fields := strings.Fields(line) // the value, and an optional timestamp
	if len(fields) == 0 || len(fields) > 2 {
		return sample{}, false
	}
	value, err := strconv.ParseFloat(fields[0], 64)
	s.value = value
	return s, err == nil
}

// parseLabels parses name="value" pairs up to the closing brace, and returns the text after it.
func parseLabels(text string) (labels map[string]string, rest string, ok bool) {
	labels = make(map[string]string)
	for {
		text = strings.TrimLeft(text, ", \t")
		if rest, ok = strings.CutPrefix(text, "}"); ok {
			return labels, rest, true
		}
		name, quoted, found := strings.Cut(text, "=")
		if !found || name == "" {
			return nil, "", false
		}
		prefix, err := strconv.QuotedPrefix(quoted)
		if err != nil {
			return nil, "", false
		}
		value, err := strconv.Unquote(prefix)
		if err != nil {
			return nil, "", false
		}
		labels[name], text = value, quoted[len(prefix):]
	}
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

// p99 returns the 99th percentile of a latency in the last minutes, and the number of observations. For etcd and older
// releases it uses the histogram, which counts since the start.
func (all samples) p99(recent, histogram string, pair ...string) (value float64, count float64) {
	count, ok := all.get(recent+"_observations", pair...)
	if !ok {
		return all.quantile(0.99, histogram, pair...)
	}
	value, _ = all.get(recent+"_p99_seconds", pair...)
	return value, count
}

// bucket is a bucket of a histogram: count observations were at most upTo.
type bucket struct{ upTo, count float64 }

// quantile returns the upper bound of the bucket that contains a quantile, and the number of observations. A pair
// selects one of several histograms. For observations above the last finite bound, it returns that bound.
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
