package config

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/internal/lib/timetext"
)

// acceptLikeEtcd replaces values that etcd accepts and Holdfast refuses, with a warning for each.
// It is called only under the name etcd, where such a value must not stop the start.
func acceptLikeEtcd(values map[string]rawValue) (warnings []Warning) {
	replace := func(name, text, why string) {
		v := values[name]
		warnings = append(warnings, Warning(fmt.Sprintf("--%s is %q, but %q is used: %s.", name, v.text, text, why)))
		v.text = text
		values[name] = v
	}
	for _, s := range table() {
		if v := values[s.Name]; v.source != FromDefault {
			if text := s.intoRange(v.text); text != "" {
				replace(s.Name, text, "it must be "+s.allowed())
			}
		}
	}

	if v := values["metrics"]; v.source != FromDefault && v.text != "basic" && v.text != "extensive" {
		replace("metrics", "basic", "it must be basic or extensive")
	}
	for _, name := range []string{"log-format", "auto-compaction-retention"} {
		if v := values[name]; v.source != FromDefault && v.text == "" {
			s, _ := lookup(name)
			replace(name, s.DefaultFor(etcdProgram), "an empty value means the default")
		}
	}
	if values["answer-budget-bytes"].source == FromDefault {
		var c Config
		request, budget := c.setting("max-request-bytes"), c.setting("answer-budget-bytes")
		if request.decode(values[request.Name].text) == "" && budget.decode(budget.Default) == "" && c.MaxRequestBytes > uint64(c.AnswerBudgetBytes) {
			replace(request.Name, budget.Default, "a larger value could not be read unless you raise --answer-budget-bytes")
		}
	}

	suites := strings.Split(values["cipher-suites"].text, ",")
	secure := slices.DeleteFunc(slices.Clone(suites), func(name string) bool {
		return findSuite(tls.InsecureCipherSuites(), strings.TrimSpace(name)) != nil
	})
	if len(secure) < len(suites) {
		replace("cipher-suites", strings.Join(secure, ","), "insecure suites are left out, and an empty list means all secure ones")
	}

	retention := values["auto-compaction-retention"].text
	if period, err := time.ParseDuration(retention); err == nil && period >= 0 && retention != "0" {
		switch within := min(max(period, minRetention), maxRetention); {
		case values["auto-compaction-mode"].text == "revision":
			replace("auto-compaction-retention", strconv.FormatInt(int64(period), 10), "like etcd, --auto-compaction-mode=revision takes the nanoseconds "+
				"for a number of revisions, so probably nothing is ever compacted; use --auto-compaction-mode=periodic")
		case period != 0 && period != within:
			replace("auto-compaction-retention", within.String(), "a period must be from 100ms to 100000h")
		}
	}

	if v := values["advertise-client-urls"]; v.source != FromDefault && v.text == "" {
		listen := values["listen-client-urls"].text
		if listen == "" {
			s, _ := lookup("listen-client-urls")
			listen = s.DefaultFor(etcdProgram)
		}
		if urls, complaint := decodeURLs(listen); complaint == "" {
			replace("advertise-client-urls", FormatURLs(withReachableHosts(urls)), "clients need a URL in the list of members")
		}
	}

	usesTLS := slices.ContainsFunc(table(), func(s Setting) bool {
		text := values[s.Name].text
		return strings.Contains(text, "https://") || strings.Contains(text, "unixs:") || s.Name == "discovery-srv" && text != ""
	})
	for _, prefix := range []string{"", "client-", "peer-", "peer-client-"} {
		cert, key := prefix+"cert-file", prefix+"key-file"
		switch {
		case usesTLS:
		case values[cert].text != "" && values[key].text == "":
			replace(cert, "", "--"+key+" is not set, and no URL uses TLS")
		case values[cert].text == "" && values[key].text != "":
			replace(key, "", "--"+cert+" is not set, and no URL uses TLS")
		}
	}
	return warnings
}

// intoRange returns the value to use for a setting that etcd has too (not s.Own) if text is out of range, or "". One
// that is too small gives the default, which is what 0 mostly means to etcd. etcd itself checks the timing of
// elections.
func (s Setting) intoRange(text string) string {
	if s.Own || s.Kind == Milliseconds || s.Min == 0 && s.Max == 0 {
		return ""
	}
	v, err := strconv.ParseInt(text, 0, 64)
	if s.Kind == Duration {
		var d time.Duration
		d, err = timetext.ParseDuration(text)
		v = int64(d)
	}
	switch {
	case err != nil || s.Min <= v && v <= s.Max:
		return ""
	case v < s.Min || s.Name == "bcrypt-cost": // the highest cost would make every login take days
		return s.DefaultFor(etcdProgram)
	}
	return s.formatNumber(s.Max)
}
