package api

import (
	"strings"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func diagnose(c *call) (any, error) {
	r, err := adminv1.NewDiagnosticServiceClient(c.admin).Diagnose(c.ctx(), &adminv1.DiagnoseRequest{})
	if err != nil {
		return nil, err
	}
	findings := make([]*object, len(r.GetFindings()))
	for i, f := range r.GetFindings() {
		findings[i] = obj("check", f.GetCheck(), "severity", strings.ToLower(strings.TrimPrefix(f.GetSeverity().String(), "SEVERITY_")),
			"finding", f.GetFinding(), "evidence", f.GetEvidence(), "remedy", f.GetRemedy(), "node", f.GetNode(), "vhost", f.GetVhost(), "object", f.GetObject())
	}
	return obj("findings", findings, "total_count", r.GetTotalSize(), "checks", r.GetChecks(), "unreachable_nodes", r.GetUnreachableNodes()), nil
}
