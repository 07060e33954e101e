package connection

import (
	"context"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// Certificates returns the certificates of the nodes and their clients, and those that are revoked.
func (c *Conn) Certificates(ctx context.Context) (*kiloraftpb.CertificatesResponse, error) {
	return CallAnyEndpoint(ctx, c, func(ctx context.Context, conn *grpc.ClientConn) (*kiloraftpb.CertificatesResponse, error) {
		return kiloraftpb.NewDiagnosisClient(conn).Certificates(ctx, &kiloraftpb.CertificatesRequest{})
	})
}

// RevokeCertificate revokes certificates, or undoes that. Like ChangeAuth it gives one endpoint the whole timeout,
// because the node waits several seconds for those that are unreachable.
func (c *Conn) RevokeCertificate(
	ctx context.Context, q *kiloraftpb.RevokeCertificateRequest,
) (r *kiloraftpb.RevokeCertificateResponse, err error) {
	probe := func(ctx context.Context, conn *grpc.ClientConn) error { // a standby refuses etcd's API
		_, err := kiloraftpb.NewClusterClient(conn).Info(ctx, &kiloraftpb.InfoRequest{})
		return err
	}
	err = changeAtOneEndpoint(ctx, c, probe, func(ctx context.Context, conn *grpc.ClientConn) error {
		r, err = kiloraftpb.NewAdminClient(conn).RevokeCertificate(ctx, q)
		return err
	})
	return r, err
}
