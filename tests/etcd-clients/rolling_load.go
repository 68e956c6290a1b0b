// Writes, watches and renews leases through etcd's Go client, and judges the answers.
//
// The arguments are the endpoints. Each acknowledged put prints a line for rolling-restarts.sh.
// SIGTERM ends the load and starts the last checks.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const (
	storedKeys = 50000
	writers    = 4
	leases     = 100
	ttlSeconds = 10
	putPause   = 10 * time.Millisecond
	putTimeout = 5 * time.Second
	prefix     = "load/"
	// Written after all other keys. A watch is complete when it has seen this key.
	lastKey = prefix + "last"
)

var background = context.Background()

// The revision at which each key was written. No key is written twice.
type revisions map[string]int64

// Runs after the load, with the keys that the store then has.
type check func(stored revisions) error

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func connect(endpoints ...string) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{Endpoints: endpoints}))
}

// Gives a starting node something to load.
func fill(client *clientv3.Client) {
	puts := make([]clientv3.Op, 100)
	for first := 0; first < storedKeys; first += len(puts) {
		for i := range puts {
			puts[i] = clientv3.OpPut(fmt.Sprint("stored/", first+i), strings.Repeat("x", 100))
		}
		must(client.Txn(background).Then(puts...).Commit())
	}
}

// Writes until SIGTERM, and repeats no put. Returns the acknowledged puts and the errors.
func write(client *clientv3.Client) (acknowledged revisions, failures []error) {
	running, release := signal.NotifyContext(background, syscall.SIGTERM)
	defer release()
	acknowledged = revisions{}
	var mutex sync.Mutex
	var slowest time.Duration
	put := func(key string) {
		ctx, cancel := context.WithTimeout(background, putTimeout)
		defer cancel()
		began := time.Now()
		response, err := client.Put(ctx, key, "value")
		mutex.Lock()
		defer mutex.Unlock()
		if err != nil {
			failures = append(failures, err)
			return
		}
		if took := time.Since(began); took > slowest {
			slowest = took
		}
		acknowledged[key] = response.Header.Revision
		fmt.Println()
	}
	var group sync.WaitGroup
	for writer := 0; writer < writers; writer++ {
		group.Add(1)
		go func(writer int) {
			defer group.Done()
			for n := 0; running.Err() == nil; n++ {
				put(fmt.Sprint(prefix, writer, "/", n))
				time.Sleep(putPause)
			}
		}(writer)
	}
	group.Wait()
	log.Printf("measured: the slowest acknowledged put took %d ms", slowest.Milliseconds())
	return acknowledged, failures
}

func countMissing(expected, found revisions) (missing int) {
	for key, revision := range expected {
		if found[key] != revision {
			missing++
		}
	}
	return missing
}

func readEvents(channel clientv3.WatchChan, seen revisions) error {
	var newest int64
	for response := range channel {
		if err := response.Err(); err != nil {
			return err
		}
		for _, event := range response.Events {
			if event.Kv.ModRevision <= newest {
				return fmt.Errorf("revision %d came after %d", event.Kv.ModRevision, newest)
			}
			newest = event.Kv.ModRevision
			seen[string(event.Kv.Key)] = newest
			if string(event.Kv.Key) == lastKey {
				return nil
			}
		}
	}
	return fmt.Errorf("closed or stalled at revision %d", newest)
}

// Starts a watch, which must deliver every put once and in order.
func watch(ctx context.Context, client *clientv3.Client, name string) check {
	channel := client.Watch(ctx, prefix, clientv3.WithPrefix())
	seen, ended := revisions{}, make(chan error)
	go func() { ended <- readEvents(channel, seen) }()
	return func(stored revisions) error {
		if err := <-ended; err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if missing := countMissing(stored, seen); missing > 0 || len(seen) != len(stored) {
			return fmt.Errorf("%s: %d events for %d keys, %d missing", name, len(seen), len(stored), missing)
		}
		return nil
	}
}

// Grants a lease with one key. After the load, the key must exist and renewals must still arrive.
func keepLease(client *clientv3.Client) check {
	id := must(client.Grant(background, ttlSeconds)).ID
	key := fmt.Sprint("leased/", id)
	must(client.Put(background, key, "value", clientv3.WithLease(id)))
	renewals := must(client.KeepAlive(background, id))
	ended := make(chan struct{})
	go func() {
		for range renewals {
		}
		close(ended)
	}()
	return func(revisions) error {
		if must(client.Get(background, key)).Count != 1 {
			return fmt.Errorf("the key is gone")
		}
		select {
		case <-ended:
			return fmt.Errorf("the renewals ended")
		default:
			return nil
		}
	}
}

// Prints the number of failures, and each error text with its count.
func report(what string, total int, failures []error) {
	log.Printf("measured: %d of %d %s", len(failures), total, what)
	counts := map[string]int{}
	for _, err := range failures {
		counts[err.Error()]++
	}
	for text, count := range counts {
		log.Printf("measured:     %d x %s", count, text)
	}
}

func countLost(what string, checks []check, stored revisions) int {
	var failures []error
	for _, run := range checks {
		if err := run(stored); err != nil {
			failures = append(failures, err)
		}
	}
	report(what+" were lost", len(checks), failures)
	return len(failures)
}

func main() {
	// A dependency of the client redirects the log, and adds a prefix.
	log.SetOutput(os.Stderr)
	log.SetFlags(0)
	endpoints := os.Args[1:]
	client := connect(endpoints...)
	fill(client)
	watching, endWatches := context.WithCancel(background)
	// No watch requires a leader: such a watch may end during an election, also on etcd.
	watchChecks := []check{watch(watching, client, "all endpoints")}
	for _, endpoint := range endpoints {
		watchChecks = append(watchChecks, watch(watching, connect(endpoint), "only "+endpoint))
	}
	var leaseChecks []check
	for len(leaseChecks) < leases {
		leaseChecks = append(leaseChecks, keepLease(client))
	}

	acknowledged, failures := write(client)
	puts := len(acknowledged) + len(failures)
	report("puts failed", puts, failures)

	// A lease whose renewals stopped at the last restart needs this time to expire.
	time.Sleep((ttlSeconds + 2) * time.Second)
	must(client.Put(background, lastKey, "value"))
	time.AfterFunc(30*time.Second, endWatches)
	stored := revisions{}
	for _, pair := range must(client.Get(background, prefix, clientv3.WithPrefix())).Kvs {
		stored[string(pair.Key)] = pair.ModRevision
	}
	lost := countMissing(acknowledged, stored)
	log.Printf("measured: %d acknowledged puts were lost", lost)
	lost += countLost("watches", watchChecks, stored) + countLost("leases", leaseChecks, stored)
	if lost > 0 || len(failures)*1000 > puts {
		log.Fatal("at most 0.1 % of the puts may fail, and nothing may be lost")
	}
}
