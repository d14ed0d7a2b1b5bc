//go:build !go1.26

package main

import (
	"context"
	"errors"
)

func init() {
	cannot["share groups"] = cannot["group consumer"]
}

func runShare(context.Context, *command) (answer, error) {
	return nil, errors.New(cannot["share groups"])
}
