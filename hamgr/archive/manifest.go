package archive

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/hamgr/hamgr/internal/safetext"
)

// Open reads the manifest of the backup in dir. The error is fs.ErrNotExist if there is no manifest.
func Open(dir string) (Backup, error) {
	named, err := filepath.Abs(dir)
	if err != nil {
		return Backup{}, err
	}
	resolved, err := evalSymlinks(named)
	if err != nil {
		return Backup{}, fmt.Errorf("open backup: %w", err)
	}
	path := filepath.Join(resolved, manifestFile)
	text, err := readSmall(path)
	if err != nil {
		return Backup{}, fmt.Errorf("open backup: %w", err)
	}
	b, err := parseManifest(text)
	if err != nil {
		return Backup{}, fmt.Errorf("read %s: %w", path, err)
	}
	b.Dir, b.named = resolved, named
	return b, nil
}

var (
	zeroChecksum = strings.Repeat("0", 2*sha256.Size)
	validTarget  = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.:-]{0,31}$`)
)

func checksum(data []byte) string {
	digest := sha256.Sum256(data)
	return hex.EncodeToString(digest[:])
}

func (b Backup) manifest() ([]byte, error) {
	b.Dir, b.Checksum = "", zeroChecksum
	text, err := json.MarshalIndent(b, "", "  ")
	if err != nil {
		return nil, err
	}
	copy(text[bytes.LastIndex(text, []byte(zeroChecksum)):], checksum(text))
	return text, nil
}

// maxManifestValues is more than a manifest with maxDisks disks has. Each disk takes 13, and one if it is missing.
const maxManifestValues = 32 * maxDisks

func parseManifest(text []byte) (b Backup, err error) {
	if err := safetext.CheckJSON(text, maxManifestValues); err != nil {
		return b, damage(err)
	}
	if err := json.Unmarshal(text, &b); err != nil {
		return b, damage(err)
	}
	if b.Format != format {
		return b, fmt.Errorf("the backup has format %d, but this version of hamgr reads only format %d",
			b.Format, format)
	}
	if b.Checksum != "" || len(b.listed()) > 0 {
		zeroed := bytes.Replace(text, []byte(b.Checksum), []byte(zeroChecksum), 1)
		if checksum(zeroed) != b.Checksum {
			return b, damage(errors.New("the manifest does not match its checksum"))
		}
	}
	return b, damage(b.validate())
}

// validate rejects values that could lead outside the backup's directory or exhaust memory.
func (b Backup) validate() error {
	if b.Domain == "" || len(b.Disks) > maxDisks || len(b.listed()) > 3*maxDisks {
		return errors.New("the manifest names no guest, or lists too many disks or files")
	}
	seen := map[string]bool{}
	for _, d := range b.Disks {
		if !validTarget.MatchString(d.Target) || seen[d.Target] || d.Size > maxDiskSize {
			return fmt.Errorf("disk %.40q has an invalid name or size, or is listed twice", d.Target)
		}
		seen[d.Target] = true
	}
	for _, f := range b.listed() {
		if !filepath.IsLocal(f.Name) || f.Name != filepath.Base(f.Name) {
			return fmt.Errorf("file %.80q is outside the backup", f.Name)
		}
	}
	return nil
}
