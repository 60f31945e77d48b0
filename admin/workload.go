package admin

import (
	"context"
	"sync"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/internal/slots"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// workingMemory is about how many bytes one call of a costly method holds. Backups and restores take
// their turns on the queue's leader instead.
var workingMemory = map[string]int64{
	adminv1.QueueService_MoveQueue_FullMethodName:           32 << 20,
	adminv1.QueueService_ConvertQueue_FullMethodName:        32 << 20,
	adminv1.ExchangeService_ConvertExchange_FullMethodName:  32 << 20,
	adminv1.QueueService_RedriveMessages_FullMethodName:     8 * maxBatchBytes,
	adminv1.UndoService_RestoreKept_FullMethodName:          16 << 20,
	adminv1.QueueService_PeekMessages_FullMethodName:        maxShown,
	adminv1.QueueService_ListDelayedMessages_FullMethodName: maxShown,
}

// planMemory is about how many bytes the plan and the draft of definitions take for each byte of a file.
const planMemory = 8

// workSlots stand for half of the memory limit, so one user's calls of a method get a quarter.
const workSlots = 1024

// workload lets costly calls take turns. Each method has its own pool, so that a conversion that waits
// for a node delays no peek. Calls that other nodes relay have had their turn there.
type workload struct {
	memoryLimit func() int64
	pools       sync.Map // of method names to *slots.Pool
}

// awaitTurn returns a claim that the caller must release, or nil if the call needs none.
func (w *workload) awaitTurn(ctx context.Context, owner slots.Owner, method string, request any) (*slots.Claim, error) {
	bytes := workingMemory[method]
	if r, ok := request.(definitionsRequest); ok {
		bytes = max(definitions.WorkingMemory(filesOf(r)), planMemory*int64(proto.Size(r)))
	}
	redrive, _ := request.(*adminv1.RedriveMessagesRequest)
	paced := redrive.GetRate() > 0 // it mostly sleeps, and may take hours
	if bytes == 0 || paced {
		return nil, nil
	}
	// At least two calls can run, so that a user with one long call does not shut out the others.
	weight := 2 * workSlots * bytes / max(w.memoryLimit(), 1)
	weight = min(max(weight, 1), workSlots/2)
	pool, _ := w.pools.LoadOrStore(method, &slots.Pool{Size: workSlots})
	turn := pool.(*slots.Pool).Take(ctx, owner, int(weight))
	if turn == nil {
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	return turn, nil
}
