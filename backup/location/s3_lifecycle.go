package location

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/lifecycle"
)

// lifecycleTimeout bounds how long the first put waits for the rules.
const lifecycleTimeout = 5 * time.Second

// checkLifecycle warns of a bucket that deletes files by itself, or never frees the deleted ones. The answer to a put
// tells both, and needs no further right.
func (b *bucket) checkLifecycle(ctx context.Context, put minio.UploadInfo) {
	if !put.Expiration.IsZero() {
		b.warn(fmt.Sprintf("the bucket's lifecycle rule %.*q will delete today's files on %s, even if they are the "+
			"last backup; let it expire only noncurrent versions",
			answerRunesMax, put.ExpirationRuleID, put.Expiration.Format(time.DateOnly)))
	}
	if put.VersionID == "" || put.VersionID == "null" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lifecycleTimeout)
	defer cancel()
	rules, err := b.client.Load().GetBucketLifecycle(ctx, b.address.bucket)
	const warning = "the bucket keeps versions, so expired backups take space until a lifecycle rule with " +
		"NoncurrentVersionExpiration removes them; "
	switch {
	case err != nil && minio.ToErrorResponse(err).Code != "NoSuchLifecycleConfiguration":
		b.warn(warning + "its rules cannot be read, which requires the s3:GetLifecycleConfiguration permission")
	case err != nil || !slices.ContainsFunc(rules.Rules, b.freesVersions):
		b.warn(warning + "it has none for this prefix")
	}
}

func (b *bucket) freesVersions(rule lifecycle.Rule) bool {
	prefix := cmp.Or(rule.RuleFilter.Prefix, rule.RuleFilter.And.Prefix, rule.Prefix)
	needsTag := !rule.RuleFilter.Tag.IsEmpty() || len(rule.RuleFilter.And.Tags) > 0
	return rule.Status == "Enabled" && !rule.NoncurrentVersionExpiration.IsDaysNull() && !needsTag &&
		strings.HasPrefix(b.address.prefix, prefix)
}
