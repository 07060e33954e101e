package location

import (
	"context"
	"errors"
)

func openS3(context.Context, string, Options) (Location, error) {
	return nil, errors.New("this build cannot reach S3")
}
