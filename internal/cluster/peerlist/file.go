package peerlist

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"holdfast/internal/config"
	"holdfast/internal/lib/directory"
	"holdfast/internal/state/member"
)

// SettleTime is how long a changed file must keep its items before they count. A file that is being written may have
// only the first ones, and a member that read only its own would found a cluster alone.
const SettleTime = 250 * time.Millisecond

// ErrUnsettled means that the file has not had the same items for SettleTime since the start.
var ErrUnsettled = errors.New("--peers-file takes effect after it has been read a second time")

// Source has the items of --peers or --peers-file. Any goroutine may call its methods.
type Source struct {
	fs   vfs.FS
	path string // empty for --peers
	log  *zap.Logger

	mu struct {
		sync.Mutex
		current, next []config.Peer
		nextSince     time.Time
		lastError     string
	}
}

// NewSource returns the list that c configures.
func NewSource(c *config.Config, fs vfs.FS, log *zap.Logger) (s *Source, err error) {
	s = &Source{fs: fs, path: c.PeersFile, log: log}
	if s.path == "" {
		s.mu.current, err = config.ParsePeers(c.Value("peers"))
	} else {
		_, err = s.read()
	}
	return s, err
}

// Peers returns the listed peers. It reads the file at each call, so it follows a changed symbolic link too. New
// content counts only after it has stayed the same for SettleTime, because the file may be half written. With an error
// it returns the last good list.
func (s *Source) Peers() ([]config.Peer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.path == "" {
		return s.mu.current, nil
	}
	peers, err := s.read()
	if err != nil {
		if s.mu.next = nil; err.Error() != s.mu.lastError {
			s.mu.lastError = err.Error()
			s.log.Warn("this member admits and removes no members until it can read its peer list", zap.Error(err))
		}
		return s.mu.current, err
	}
	s.mu.lastError = ""
	if !slices.Equal(peers, s.mu.next) {
		s.mu.next, s.mu.nextSince = peers, time.Now()
	} else if time.Since(s.mu.nextSince) >= SettleTime && !slices.Equal(peers, s.mu.current) {
		s.mu.current = peers
		s.log.Info("read the list of members", zap.String("peers-file", s.path), zap.Strings("peer-urls", urlsOf(peers)))
	}
	if s.mu.current == nil {
		return nil, ErrUnsettled
	}
	return s.mu.current, nil
}

// List is a List.
func (s *Source) List() (member.List, error) {
	peers, err := s.Peers()
	marked := slices.DeleteFunc(slices.Clone(peers), func(p config.Peer) bool { return !p.Observer })
	return member.List{URLs: urlsOf(peers), Marked: urlsOf(marked)}, err
}

// URLs returns the peer URLs of List.
func (s *Source) URLs() ([]string, error) {
	list, err := s.List()
	return list.URLs, err
}

func urlsOf(peers []config.Peer) (urls []string) {
	for _, p := range peers {
		urls = append(urls, p.URL.String())
	}
	slices.Sort(urls)
	return urls
}

// read reads and parses the file.
func (s *Source) read() ([]config.Peer, error) {
	text, err := directory.ReadAtMost(s.fs, s.path, config.MaxPeersFileBytes+1)
	if err != nil {
		return nil, fmt.Errorf("--peers-file: %w", err)
	}
	if len(text) > config.MaxPeersFileBytes {
		return nil, fmt.Errorf("--peers-file %s is larger than %d bytes", s.path, config.MaxPeersFileBytes)
	}
	peers, err := config.ParsePeers(string(text))
	if err != nil {
		return nil, fmt.Errorf("--peers-file %s: %w", s.path, err)
	}
	return peers, nil
}
