package server

import (
	"fmt"

	"github.com/kiloraft/kiloraft/server/internal/audit"
	"github.com/kiloraft/kiloraft/shard"
)

// openAudit opens the audit log, if the node has one.
func (s *server) openAudit() (err error) {
	if s.cfg.AuditLog != "" {
		if s.audit, err = audit.Open(s.cfg.AuditLog, s.log); err != nil {
			return &shard.InvalidError{Field: "--audit-log", Reason: fmt.Sprintf("cannot be written: %v; name a file in a folder that exists and that the node may write to", err)}
		}
	}
	s.metrics.MustRegister(s.audit.Collectors()...)
	return nil
}
