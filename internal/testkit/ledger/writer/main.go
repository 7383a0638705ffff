// Command writer writes 20 new keys a second with etcd's client until it gets SIGTERM. Then it checks that the cluster
// has every acknowledged write, and prints the longest pause. Its first line says that a write has succeeded.
//
//	writer [-cacert=FILE -cert=FILE -key=FILE] [-max-pause=DURATION] ENDPOINT...
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os/signal"
	"syscall"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"holdfast/internal/testkit/ledger"
)

func main() {
	var files transport.TLSInfo
	flag.StringVar(&files.TrustedCAFile, "cacert", "", "the authority of the members")
	flag.StringVar(&files.CertFile, "cert", "", "the client's certificate")
	flag.StringVar(&files.KeyFile, "key", "", "its key")
	maxPause := flag.Duration("max-pause", time.Hour, "the longest time without a write that is no failure")
	flag.Parse()
	if err := run(files, flag.Args(), *maxPause); err != nil {
		log.Fatal(err)
	}
}

func run(files transport.TLSInfo, endpoints []string, maxPause time.Duration) error {
	stopped, release := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer release()
	secure, err := files.ClientConfig()
	if err != nil {
		return err
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: secure, Logger: zap.NewNop(),
		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 3 * time.Second})
	if err != nil {
		return err
	}
	defer client.Close()
	prefix := fmt.Sprintf("client-%d/", time.Now().UnixNano())
	w := &writer{client: client, prefix: prefix, acknowledged: ledger.Keys{}, last: time.Now()}
	// The last write must succeed, so that a pause at the end counts.
	for pace := time.Tick(50 * time.Millisecond); !w.write() || stopped.Err() == nil; <-pace {
		if time.Since(w.last) > 5*time.Minute {
			return fmt.Errorf("no write has succeeded since %v", w.last)
		}
	}
	fmt.Printf("%d writes, %d errors, longest pause %.2f s\n",
		len(w.acknowledged), w.attempts-len(w.acknowledged), w.longest.Seconds())
	if err := w.compare(); err != nil {
		return err
	}
	if w.longest > maxPause {
		return fmt.Errorf("that pause is longer than %v", maxPause)
	}
	return nil
}

type writer struct {
	client       *clientv3.Client
	prefix       string
	attempts     int
	acknowledged ledger.Keys
	last         time.Time // of an acknowledgment
	longest      time.Duration
}

// write writes a new key, and reports whether that was acknowledged.
func (w *writer) write() bool {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	w.attempts++
	key := fmt.Sprint(w.prefix, w.attempts)
	response, err := w.client.Put(ctx, key, key)
	if err != nil {
		log.Print(err)
		return false
	}
	if pause := time.Since(w.last); len(w.acknowledged) == 0 {
		fmt.Println("writing")
	} else if w.longest = max(w.longest, pause); pause > time.Second/2 {
		log.Printf("a pause of %.2f s has ended at member %x", pause.Seconds(), response.Header.MemberId)
	}
	w.acknowledged.Put(key, []byte(key), response.Header.Revision)
	w.last = time.Now()
	return true
}

// compare returns an error unless the cluster has every acknowledged write at its revision.
func (w *writer) compare() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	response, err := w.client.Get(ctx, w.prefix, clientv3.WithPrefix())
	if err != nil {
		return err
	}
	stored := ledger.Keys{}
	for _, kv := range response.Kvs {
		stored.Put(string(kv.Key), kv.Value, kv.ModRevision)
	}
	return w.acknowledged.CheckKept(stored)
}
