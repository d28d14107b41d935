package jobscan

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/hamgr/hamgr/qmp"
)

// A qcow2 image without a backing image reads as zeroes where it is not allocated. A backing image of zeroes therefore
// changes nothing for the guest, but the scan finds the whole disk allocated. The change exists only in QEMU's memory,
// and does no harm if this process dies before it is undone.

// zeroes returns the name of the backing node. QEMU allows 31 characters.
func (j Job) zeroes() string { return "zero-" + j.Node }

// cover puts zeroes below a qcow2 node.
func (j Job) cover(ctx context.Context, image *node) error {
	if image.child == nil {
		return fmt.Errorf("QEMU did not report the file of block node %s", image.Name)
	}
	// The node may exist already. Its size does not matter, because QEMU treats everything beyond the end of a backing
	// image as allocated zeroes.
	zeroes := map[string]any{"driver": "null-co", "node-name": j.zeroes(), "read-zeroes": true, "read-only": true}
	if err := qmp.UnlessRefused(j.Monitor.Execute(ctx, "blockdev-add", zeroes, nil)); err != nil {
		return err
	}
	return j.setBacking(ctx, image, j.zeroes())
}

// uncover undoes cover, as far as that has succeeded. A failure does not affect the job or the guest.
func (j Job) uncover(ctx context.Context, image *node) {
	if image.child != nil {
		_ = j.setBacking(ctx, image, nil)
		_ = j.Monitor.Execute(ctx, "blockdev-del", map[string]any{"node-name": j.zeroes()}, nil)
	}
}

// setBacking reopens a qcow2 node with another backing node, or none if backing is nil. QEMU resets the options that
// are omitted, so this repeats those that libvirt can set. QEMU refuses if an option that cannot change is missing.
func (j Job) setBacking(ctx context.Context, image *node, backing any) error {
	options := map[string]any{
		"driver": image.Driver, "node-name": image.Name, "file": image.child.Name, "backing": backing,
		"read-only": image.ReadOnly, "cache": image.Cache, "detect-zeroes": image.DetectZeroes,
	}
	if secret := secretOf(image); secret != "" { // QEMU runs no guest from the older format, AES.
		options["encrypt"] = map[string]any{"format": "luks", "key-secret": secret}
	}
	if d := j.Driver; d != nil {
		if d.Discard != "" {
			options["discard"] = d.Discard
		}
		if d.DiscardNoUnref == "on" {
			options["discard-no-unref"] = true
		}
		if d.MetadataCache != nil && d.MetadataCache.MaxSize != nil {
			options["cache-size"] = d.MetadataCache.MaxSize.Value // libvirt reports it in bytes.
		}
	}
	return j.Monitor.Execute(ctx, "blockdev-reopen", map[string]any{"options": []any{options}}, nil)
}

// secretOf returns the ID of the secret that unlocks an encrypted image. QEMU reports it only as a part of the node's
// file name.
func secretOf(image *node) string {
	var options struct {
		Secret string `json:"encrypt.key-secret"`
	}
	_ = json.Unmarshal([]byte(strings.TrimPrefix(image.Filename, "json:")), &options) // A plain path has no secret.
	return options.Secret
}
