package storage

// Seal freezes the copy and flushes it for the last time, so that it is still Consistent after a reboot. It returns
// ErrIncomplete if the session has had no commit.
func (d *Disks) Seal() error {
	if err := d.Freeze(0); err != nil {
		return err
	}
	done, err := d.flushWith(d.seal)
	if err == nil && !done {
		return ErrIncomplete
	}
	return err
}

// seal records that the images were flushed completely. An Unclean copy stays Unclean.
func (d *Disks) seal() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.noted
	if !n.fits() || d.staging != nil || d.broken != nil {
		return nil
	}
	n.Sealed = true
	return d.syncMark(n)
}
