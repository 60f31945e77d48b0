package api

import (
	"math"
	nethttp "net/http"
	"strconv"
	"time"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func collectSupport(c *call) (any, error) {
	f, r := c.fields(), &adminv1.CollectSupportRequest{}
	if f.has("cpu_seconds") {
		r.CpuSeconds = uint32(min(uint64(f.number("cpu_seconds")), math.MaxUint32))
	}
	if f.err != nil {
		return nil, f.err
	}
	c.release() // it mostly waits
	out, err := adminv1.NewDiagnosticServiceClient(c.admin).CollectSupport(c.ctx(), r)
	if err != nil {
		return nil, err
	}
	h := c.w.Header()
	h.Set("Content-Type", "application/zip")
	h.Set("Content-Disposition", `attachment; filename="brokerd-support.zip"`)
	h.Set("Content-Length", strconv.Itoa(len(out.GetArchive())))
	h.Set("X-Brokerd-Missing", strconv.Itoa(len(out.GetMissing())))
	_ = nethttp.NewResponseController(c.w).SetWriteDeadline(time.Now().Add(maxSending))
	_, _ = c.w.Write(out.GetArchive()) // the client may be gone
	return streamed{}, nil
}
