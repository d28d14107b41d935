package lab

import (
	"context"
	_ "embed"
	"io"
)

//go:embed bare.sh
var bareRecipe string

// The root file system from PrepareBare contains these files. Its hosts expect the client to serve the website over
// HTTP and HTTPS.
const (
	BareWebsite     = "/srv/www" // a package repository and a cloud image
	BareCertificate = "/srv/certificate.pem"
	BareKey         = "/srv/key.pem"
)

// PrepareBare returns the root file system for Spec.Bare, and builds it unless it is cached.
func PrepareBare(ctx context.Context, progress io.Writer) (string, error) {
	usual, err := Prepare(ctx, progress)
	if err != nil {
		return "", err
	}
	t := tree{
		name: "bare", what: "empty hosts, their packages and a cloud image, once (a few minutes, 2 GB)",
		recipe: bareRecipe, below: usual.Root,
	}
	return t.get(ctx, progress)
}
