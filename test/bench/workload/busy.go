package main

import (
	"encoding/binary"
	"math/rand/v2"
	"time"
)

// spin keeps one CPU busy without touching memory, and returns its rounds per second.
func spin(during time.Duration) float64 {
	source, rounds, began := rand.NewPCG(1, 2), 0, time.Now()
	for ; time.Since(began) < during; rounds++ {
		for range 100_000 {
			source.Uint64()
		}
	}
	return float64(rounds) / time.Since(began).Seconds()
}

// dirty fills the pages of 256 MiB with random data, one after another, and returns the pages per second that it reached.
// It does not make up for time in which it could not run.
func dirty(pagesPerSecond float64, during time.Duration) float64 {
	const step = 10 * time.Millisecond
	memory, source := make([]byte, fileSize), rand.NewPCG(1, 2)
	pages, began := 0, time.Now()
	for tick := time.Tick(step); time.Since(began) < during; <-tick {
		for range int(pagesPerSecond * step.Seconds()) {
			page := memory[pages*block%fileSize:][:block]
			for at := 0; at < block; at += 8 {
				binary.LittleEndian.PutUint64(page[at:], source.Uint64())
			}
			pages++
		}
	}
	return float64(pages) / time.Since(began).Seconds()
}
