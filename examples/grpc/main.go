// This program applies a file of definitions to the virtual host /, and then follows the names of its queues.
//
//	go run ./examples/grpc FILE NODE:PORT...
//
// BROKERD_USER, BROKERD_PASSWORD and BROKERD_CA give the login and the file of the cluster's CA.
package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func main() {
	if len(os.Args) < 3 {
		log.Fatal("usage: grpc FILE NODE:PORT...")
	}
	secure, err := credentials.NewClientTLSFromFile(os.Getenv("BROKERD_CA"), "")
	check(err)
	var nodes []*grpc.ClientConn
	for _, address := range os.Args[2:] {
		// Without pings, a watch would wait for ever on a node whose machine has gone.
		node, err := grpc.NewClient(address, grpc.WithTransportCredentials(secure),
			grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second}))
		check(err)
		nodes = append(nodes, node)
	}
	login := base64.StdEncoding.EncodeToString([]byte(os.Getenv("BROKERD_USER") + ":" + os.Getenv("BROKERD_PASSWORD")))
	ctx := metadata.AppendToOutgoingContext(context.Background(), "authorization", "Basic "+login)

	content, err := os.ReadFile(os.Args[1])
	check(err)
	_, err = adminv1.NewDefinitionServiceClient(nodes[0]).ApplyDefinitions(ctx,
		&adminv1.ApplyDefinitionsRequest{Vhost: "/", Files: []*adminv1.DefinitionFile{{Name: os.Args[1], Content: content}}})
	check(err)

	var revision uint64
	for i := 0; ; i++ {
		revision, err = follow(ctx, nodes[i%len(nodes)], revision)
		switch status.Code(err) {
		case codes.Unauthenticated, codes.PermissionDenied:
			log.Fatal(err)
		case codes.OutOfRange: // the changes since then are gone
			revision = 0
		}
		log.Print("trying the next node: ", err)
		time.Sleep(time.Second)
	}
}

// follow prints the changes after a revision, or first the list if that is 0. It returns how far it has come.
func follow(ctx context.Context, node *grpc.ClientConn, revision uint64) (_ uint64, err error) {
	if revision == 0 {
		if revision, err = listQueues(ctx, node); err != nil {
			return 0, err
		}
	}
	watch, err := adminv1.NewWatchServiceClient(node).WatchTopology(ctx, &adminv1.WatchTopologyRequest{Vhost: "/", AfterRevision: revision})
	if err != nil {
		return revision, err
	}
	for {
		response, err := watch.Recv()
		if err != nil {
			return revision, err
		}
		for _, change := range response.GetChanges() {
			switch queue := change.GetQueue(); {
			case queue != nil && change.GetDeleted():
				fmt.Println("deleted", queue.GetName())
			case queue != nil:
				fmt.Println("put", queue.GetName())
			}
		}
		revision = response.GetRevision()
	}
}

// listQueues prints the names, and returns the revision after which to watch.
func listQueues(ctx context.Context, node *grpc.ClientConn) (uint64, error) {
	var names []string
	var revisions []uint64
	for token := ""; token != "" || len(revisions) == 0; {
		page, err := adminv1.NewQueueServiceClient(node).ListQueues(ctx, &adminv1.ListQueuesRequest{Vhost: "/", PageToken: token})
		if err != nil {
			return 0, err
		}
		for _, queue := range page.GetQueues() {
			names = append(names, queue.GetName())
		}
		revisions, token = append(revisions, page.GetRevision()), page.GetNextPageToken()
	}
	fmt.Println("listed", strings.Join(names, " "))
	return slices.Min(revisions), nil
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
