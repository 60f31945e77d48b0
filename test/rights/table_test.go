package rights

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// right is a set of what work depends on.
type right uint

const (
	password right = 1 << iota // is still that of the login
	tag
	authorship // a stored user's tag and vhost
	vhost
	readQueue
	readExchange
	readTopic
	write
	writeTopic

	permissions = vhost | readQueue | readExchange | write
	everything  = ^right(0)
)

// way is a way to lose rights.
type way struct {
	backend backend
	takes   right
	apply   func(s *site, user string) // nil for a provider, which refuses what the way takes
}

func permit(write, read string) func(*site, string) {
	return func(s *site, user string) {
		must(s.broker.Admin().SetPermission(s.ctx, meta.Permission{User: user, VHost: "/", Configure: ".*", Write: write, Read: read}))
	}
}

func permitTopics(write, read string) func(*site, string) {
	return func(s *site, user string) {
		must(s.broker.Admin().SetTopicPermission(s.ctx, meta.TopicPermission{User: user, VHost: "/", Exchange: topics, Write: write, Read: read}))
	}
}

var ways = map[string]way{
	"harmless change": {stored, 0, permit(".+", ".+")},
	"user deleted":    {stored, everything, func(s *site, u string) { check(s.broker.Admin().DeleteUser(s.ctx, u)) }},
	"password changed": {stored, password, func(s *site, u string) {
		check(s.broker.Admin().SetUserSecret(s.ctx, u, cluster.Secret{Password: "new"}))
	}},
	"tag removed":             {stored, tag | authorship, func(s *site, u string) { check(s.broker.Admin().SetUserTags(s.ctx, u, nil)) }},
	"permission cleared":      {stored, permissions | authorship, func(s *site, u string) { check(s.broker.Admin().ClearPermission(s.ctx, u, "/")) }},
	"queues unreadable":       {stored, readQueue, permit(".*", "^"+topics+"$")},
	"exchange unreadable":     {stored, readExchange, permit(".*", "^(?!"+topics+"$)")},
	"write removed":           {stored, write, permit("", ".*")},
	"topics unreadable":       {stored, readTopic, permitTopics(".*", "")},
	"topics unwritable":       {stored, writeTopic, permitTopics("", ".*")},
	"token expired":           {token, everything &^ authorship, func(s *site, _ string) { time.Sleep(time.Until(s.expiry)) }},
	"provider down":           {asked, 0, func(s *site, _ string) { s.provider.down.Store(true) }},
	"provider drops user":     {backend: asked, takes: everything &^ authorship},
	"provider drops tag":      {backend: asked, takes: tag},
	"provider refuses vhost":  {backend: asked, takes: permissions},
	"provider refuses queues": {backend: asked, takes: readQueue},
	"provider refuses topics": {backend: asked, takes: readTopic},
	"group left":              {backend: ruled, takes: tag | permissions},
}

// TestWorkEndsWithItsRight runs all work on one node, and takes rights away through another. After a
// second, exactly the work that needs one of them must have ended.
func TestWorkEndsWithItsRight(t *testing.T) {
	t.Parallel()
	for name, w := range ways {
		t.Run(name, func(t *testing.T) {
			if !slices.Contains([]string{"user deleted", "write removed", "token expired", "provider down", "group left"}, name) {
				testwait.Long(t)
			}
			t.Parallel()
			testcluster.Run(t, func(t *testing.T) {
				nodes := 1 // each node asks providers by itself
				if w.backend == stored {
					nodes = 2
				}
				s, probes := start(t, nodes, w.backend), map[string]probe{}
				for i, name := range slices.Sorted(maps.Keys(table)) {
					probes[name] = table[name].start(s, fmt.Sprint("w", i))
				}
				expect := func(when string, lost right) {
					time.Sleep(time.Second)
					var all sync.WaitGroup
					defer all.Wait()
					for name, goesOn := range probes {
						all.Go(func() {
							if got, want := goesOn(), table[name].needs&lost == 0; got != want {
								t.Errorf("%s: goes on %s: %v, want %v", name, when, got, want)
							}
						})
					}
				}
				expect("before", 0)
				if w.apply != nil {
					w.apply(s, operator)
					w.apply(s, tenant)
				}
				if w.backend == asked || w.backend == ruled {
					s.provider.lost.Store(uint64(w.takes))
					time.Sleep(cacheTTL)
				}
				expect("afterwards", w.takes)
			})
		})
	}
}

func TestEveryStreamingRPCHasARow(t *testing.T) {
	streams := 0
	protoregistry.GlobalFiles.RangeFilesByPackage("brokerd.admin.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			methods := f.Services().Get(i).Methods()
			for j := range methods.Len() {
				if m := methods.Get(j); m.IsStreamingClient() || m.IsStreamingServer() {
					if streams++; table[string(m.Name())].needs == 0 {
						t.Errorf("the table has no row for %s", m.Name())
					}
				}
			}
		}
		return true
	})
	if streams == 0 {
		t.Error("no streaming RPC was found")
	}
}
