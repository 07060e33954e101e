package repository

// Every seal covers the cluster's ID, which only the file headerName tells. One flipped bit there would cost all backups.

import (
	"bytes"
	"context"
	"errors"
)

// headerCopyName is a file with the same bytes. No command reads it in place of the header: a person copies it back.
// SeaweedFS lists versioned files out of order if one name begins with another.
const headerCopyName = "copy-of-repository"

// CopyHeader makes sure that the repository has a copy of its first file.
func (r *Repository) CopyHeader(ctx context.Context) error {
	file, err := r.header.seal()
	if err != nil {
		return err
	}
	if present, err := r.location.Get(ctx, headerCopyName); err == nil && bytes.Equal(present, file) {
		return nil
	}
	return r.location.Put(ctx, headerCopyName, file)
}

// withRepair adds to the damage of the header how it is repaired.
func withRepair(err error) error {
	damage, ok := errors.AsType[*DamageError](err)
	if !ok {
		return err
	}
	return &DamageError{File: damage.File, Reason: damage.Reason + "; to repair it, copy the file " + headerCopyName +
		" to that name, or take it from another backup of this cluster with the same key"}
}
