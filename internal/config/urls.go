package config

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// InitialMember is one of the first members of a new cluster.
type InitialMember struct {
	// Name is the member's name. It is not empty, and unique in the list.
	Name string
	// PeerURLs are the member's URLs for other members: at least one, sorted, without duplicates.
	PeerURLs []url.URL
}

// decodeURLs reads URLs with commas between them by etcd's rules. The scheme is http, https, unix or unixs. With http
// and https, a host and a port are required, and a path is not allowed. The result is sorted, without duplicates.
func decodeURLs(text string) (urls []url.URL, complaint string) {
	for part := range strings.SplitSeq(text, ",") {
		u, complaint := decodeURL(strings.TrimSpace(part))
		if complaint != "" {
			return nil, complaint
		}
		urls = append(urls, u)
	}
	return SortURLs(urls), ""
}

// SortURLs sorts urls in place by their texts, and returns them without duplicates.
func SortURLs(urls []url.URL) []url.URL {
	slices.SortFunc(urls, func(a, b url.URL) int { return cmp.Compare(a.String(), b.String()) })
	return slices.CompactFunc(urls, func(a, b url.URL) bool { return a.String() == b.String() })
}

// decodeURL reads one URL by the rules of decodeURLs. The complaint says what is wrong, or is empty.
func decodeURL(text string) (_ url.URL, complaint string) {
	if text == "" {
		return url.URL{}, "must be one or more URLs such as http://127.0.0.1:2379, with commas between them"
	}
	if _, address, _ := strings.Cut(text, "://"); strings.HasPrefix(text, "http") && strings.Count(address, ":") > 1 && !strings.ContainsAny(address, "[@/") {
		return url.URL{}, fmt.Sprintf("an IPv6 address needs brackets, as in http://[::1]:2379 (%s has none)", text)
	}
	u, err := url.Parse(text)
	if err != nil || !slices.Contains([]string{"http", "https", "unix", "unixs"}, u.Scheme) {
		return url.URL{}, fmt.Sprintf("each URL must begin with http://, https://, unix:// or unixs:// (%s does not)", text)
	}
	if isSocket(*u) {
		if u.Host+u.Path+u.Opaque == "" {
			return url.URL{}, fmt.Sprintf("a unix URL needs the path of a socket (%s has none)", text)
		}
		return *u, ""
	}
	_, port, err := net.SplitHostPort(u.Host)
	if err != nil || port == "" {
		return url.URL{}, fmt.Sprintf("each URL must have the form scheme://host:port (%s has no port)", text)
	}
	if n, err := strconv.Atoi(port); err != nil || n > 65535 {
		return url.URL{}, fmt.Sprintf("a port is a number from 0 to 65535 (in %s it is not)", text)
	}
	if u.Path != "" {
		return url.URL{}, fmt.Sprintf("a URL must not have a path (%s ends in %s)", text, u.Path)
	}
	if u.RawQuery != "" || u.ForceQuery || u.Fragment != "" || u.User != nil {
		return url.URL{}, fmt.Sprintf("a URL must be only scheme://host:port (%s has more parts)", text)
	}
	return *u, ""
}

func isSocket(u url.URL) bool { return u.Scheme == "unix" || u.Scheme == "unixs" }

// checkListenURLs returns a complaint about URLs on which a member cannot listen without DNS.
func checkListenURLs(urls []url.URL) string {
	for _, u := range urls {
		if !isSocket(u) && u.Hostname() != "localhost" && net.ParseIP(u.Hostname()) == nil {
			return fmt.Sprintf("a URL to listen on needs an IP address or localhost (%s has neither); "+
				"to listen on every address write 0.0.0.0", u.String())
		}
	}
	return ""
}

// checkAdvertisedURLs returns a complaint about advertised URLs without a host.
func checkAdvertisedURLs(urls []url.URL) string {
	for _, u := range urls {
		if !isSocket(u) && u.Hostname() == "" {
			return fmt.Sprintf("an advertised URL needs a host that others can reach (%s has none)", u.String())
		}
	}
	return ""
}

// FormatURLs returns URLs in the form of the flags, with commas between them.
func FormatURLs(urls []url.URL) string { return strings.Join(URLStrings(urls), ",") }

// URLStrings returns the text of each URL.
func URLStrings(urls []url.URL) []string {
	texts := make([]string, len(urls))
	for i, u := range urls {
		texts[i] = u.String()
	}
	return texts
}

// decodeMembers reads name=URL pairs. The result is sorted by name. As in etcd, a comma after the
// last pair is allowed, because loops in scripts write one.
func decodeMembers(text string) (members []InitialMember, complaint string) {
	urls := map[string][]string{}
	pairs := splitList(text)
	if len(pairs) == 0 {
		pairs = []string{text}
	}
	for _, pair := range pairs {
		name, u, ok := strings.Cut(pair, "=")
		if !ok || name == "" {
			return nil, fmt.Sprintf("must be name=URL pairs with commas between them (%q is invalid)", pair)
		}
		urls[name] = append(urls[name], u)
	}
	for name, texts := range urls {
		m := InitialMember{Name: name}
		if m.PeerURLs, complaint = decodeURLs(strings.Join(texts, ",")); complaint != "" {
			return nil, complaint
		}
		members = append(members, m)
	}
	slices.SortFunc(members, func(a, b InitialMember) int { return cmp.Compare(a.Name, b.Name) })
	return members, checkDistinctURLs(members)
}

// checkDistinctURLs returns a complaint about a URL that two members have. The members are sorted by
// name, so the text is always the same.
func checkDistinctURLs(members []InitialMember) string {
	owner := map[string]string{}
	for _, m := range members {
		for _, u := range m.PeerURLs {
			if other, taken := owner[u.String()]; taken {
				return fmt.Sprintf("two members must not share a URL (%s is given for %s and %s)", u.String(), other, m.Name)
			}
			owner[u.String()] = m.Name
		}
	}
	return ""
}

// FormatMembers returns members in the form of --initial-cluster.
func FormatMembers(members []InitialMember) string {
	var pairs []string
	for _, m := range members {
		for _, u := range m.PeerURLs {
			pairs = append(pairs, m.Name+"="+u.String())
		}
	}
	return strings.Join(pairs, ",")
}
