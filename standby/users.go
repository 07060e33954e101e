package standby

import (
	"cmp"

	"github.com/kiloraft/kiloraft/access/auth"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
)

// policies are the users and roles of both clusters. The revisions of both are the source's, because the standby's own
// rises with every replacement, and never falls.
type policies struct {
	source, standby *auth.Policy
	ofEtcd          bool
}

// newPolicies takes the standby's own revision if the record has none, as before cluster version 11.
func newPolicies(source Source, record *pb.Record, theirs, ours *pb.Access) (p policies, err error) {
	_, p.ofEtcd = source.(*etcd)
	if p.source, err = auth.DecodeExport(theirs.Policy); err != nil {
		return p, err
	}
	if p.standby, err = auth.DecodeExport(ours.Policy); err != nil {
		return p, err
	}
	if len(p.standby.Users)+len(p.standby.Roles) == 0 {
		p.standby.Revision = 0 // it may have risen by the standby's own revocations
	}
	p.standby.Revision = cmp.Or(record.Source.GetUsersRevision(), p.standby.Revision)
	return p, nil
}

// areSame ignores the hashes of an etcd that has the same revision. Up to 3.4 each member salts a password by itself,
// and keeps that hash after an upgrade.
func (p policies) areSame() bool {
	standby := p.standby.Clone()
	if p.ofEtcd && p.source.Revision == standby.Revision {
		for _, theirs := range p.source.Users {
			if ours := standby.User(theirs.Name); ours != nil {
				ours.PasswordHash = theirs.PasswordHash
			}
		}
	}
	standby.Replace(p.source, nil)
	return standby.Revision == p.standby.Revision
}

// canFollow reports whether the source has the standby's users, or later ones.
func (p policies) canFollow() bool {
	if p.ofEtcd && p.source.Revision == p.standby.Revision && p.source.Enabled { // `auth enable` takes no revision
		p.standby = p.standby.Clone()
		p.standby.Enabled, p.standby.TokenKey = true, p.source.TokenKey
	}
	return p.source.Revision > p.standby.Revision || p.areSame()
}
