package image

import (
	"errors"
	"testing"

	"libvirt.org/go/libvirt"
)

// oneBlockJob answers for a single block job, because libvirt's test driver has none.
type oneBlockJob struct {
	info     libvirt.DomainBlockJobInfo
	pivotErr error
	pivots   int
}

func (j *oneBlockJob) GetBlockJobInfo(string, libvirt.DomainBlockJobInfoFlags) (*libvirt.DomainBlockJobInfo, error) {
	return &j.info, nil
}

func (j *oneBlockJob) BlockJobAbort(string, libvirt.DomainBlockJobAbortFlags) error {
	j.pivots++
	return j.pivotErr
}

func TestBlockJobPivotsOnlyWhenCaughtUp(t *testing.T) {
	const kind = libvirt.DOMAIN_BLOCK_JOB_TYPE_COPY
	ready := libvirt.DomainBlockJobInfo{Type: kind, Cur: 8, End: 8}
	refused := errors.New("refused")
	for name, c := range map[string]struct {
		job     oneBlockJob
		pivots  int
		pivoted bool
		err     error
	}{
		"copying":       {job: oneBlockJob{info: libvirt.DomainBlockJobInfo{Type: kind, Cur: 1, End: 8}}},
		"caught up":     {job: oneBlockJob{info: ready}, pivots: 1, pivoted: true},
		"new writes":    {job: oneBlockJob{info: ready, pivotErr: libvirt.Error{Code: libvirt.ERR_BLOCK_COPY_ACTIVE}}, pivots: 1},
		"pivot refused": {job: oneBlockJob{info: ready, pivotErr: refused}, pivots: 1, err: refused},
		"job is gone":   {err: errBlockJobGone},
	} {
		pivoted, err := blockJob{disk: "vda", kind: kind}.pivot(&c.job)
		if pivoted != c.pivoted || !errors.Is(err, c.err) || c.job.pivots != c.pivots {
			t.Errorf("%s: got %v, %v after %d pivots, want %v, %v after %d",
				name, pivoted, err, c.job.pivots, c.pivoted, c.err, c.pivots)
		}
	}
}
