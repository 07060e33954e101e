package member

import "errors"

// These refuse a change of the members. etcd has an error for each.
var (
	ErrBadURLs         = errors.New("the URLs of the member are invalid")
	ErrURLExists       = errors.New("another member has that peer URL")
	ErrNotFound        = errors.New("there is no such member")
	ErrTooManyLearners = errors.New("the cluster has too many learners")
	ErrNotLearner      = errors.New("the member is not a learner")
	ErrNotInSync       = errors.New("the learner has not caught up")
	ErrLastVoter       = errors.New("the member is the last voter")
	ErrNoMajority      = errors.New("a shard would be left without a majority that answers")
	ErrNotLeader       = errors.New("this member does not lead the meta shard")
	ErrBadTransferee   = errors.New("the target is not a member that votes")
)

// ErrReplaced ends a member that nobody has removed, but whose store has lost its place in the cluster.
var ErrReplaced = errors.New("this store is outdated because the member has since been started without it, " +
	"for example before its volume was mounted")
