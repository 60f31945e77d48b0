package backup

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// staleCopy is the lag of a standby from which its backup warns.
const staleCopy = 30 * time.Second

// date gives the backup of a standby the age of its copy.
func (c *creation) date(ctx context.Context, conn grpc.ClientConnInterface) error {
	r, err := adminv1.NewStandbyServiceClient(conn).GetStandby(ctx, new(adminv1.GetStandbyRequest))
	if code := status.Code(err); code == codes.Unimplemented || code == codes.PermissionDenied {
		return nil // a release without standbys
	}
	switch s := r.GetStandby(); {
	case s.GetRole() < adminv1.StandbyRole_STANDBY_ROLE_STANDBY:
	case s.GetCompleteUntil() == nil:
		c.info.Incomplete = true
		c.report.Failf("the backup is saved, but may lack any message: this cluster is not the primary, and has no complete copy of it")
	default:
		c.copied = s.GetCompleteUntil().AsTime()
		c.info.Created = c.copied
		if lag := s.GetLag().AsDuration(); lag > staleCopy {
			c.warn("this standby is %v behind its primary: the backup is of %s", lag.Round(time.Second), c.copied.Format(time.RFC3339))
		}
	}
	return err
}
