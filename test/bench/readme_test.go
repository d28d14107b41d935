package main

import (
	"fmt"
	"math"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// publishedRow returns the first number of each cell in a row of docs/benchmarks.md.
func publishedRow(t *testing.T, title string) (cells []float64) {
	t.Helper()
	page, err := os.ReadFile("../../docs/benchmarks.md")
	check.Must(t, err)
	rows := regexp.MustCompile(`(?m)^\| `+regexp.QuoteMeta(title)+` \|(.*)\|$`).FindAllSubmatch(page, -1)
	if len(rows) != 1 {
		t.Fatalf("got %d rows with the title %q, want one", len(rows), title)
	}
	for cell := range strings.SplitSeq(string(rows[0][1]), "|") {
		first, _, _ := strings.Cut(strings.TrimSpace(cell), " ")
		value, err := strconv.ParseFloat(first, 64)
		check.Must(t, err)
		cells = append(cells, value)
	}
	return cells
}

// TestREADMEQuotesTheBenchmarks derives the README's sentences about the overhead from the published table.
func TestREADMEQuotesTheBenchmarks(t *testing.T) {
	const bareCell, bufferCell, restartCell, untunedCell = 0, 1, 2, 3
	delay := publishedRow(t, "Latency at 20 requests/s, ms")
	web := publishedRow(t, "nginx with 8 clients, requests/s")
	sql := publishedRow(t, "`pgbench`, transactions/s")
	kept := func(row []float64, cell int) float64 { return 5 * math.Round(20*row[cell]/row[bareCell]) }
	added := delay[bufferCell] - delay[bareCell]
	webInRestartMode := "did not slow the web server measurably"
	if share := kept(web, restartCell); share < 95 {
		webInRestartMode = fmt.Sprintf("left the web server about %.0f%%", share)
	}

	page, err := os.ReadFile("../../README.md")
	check.Must(t, err)
	readme := strings.Join(strings.Fields(string(page)), " ")
	for _, want := range []string{
		fmt.Sprintf("each response takes about %.0f ms longer", added),
		fmt.Sprintf("a web server keeps about %.0f%% of its throughput", kept(web, bufferCell)),
		fmt.Sprintf("added about %.0f ms to each response", added),
		fmt.Sprintf("kept about %.0f%% of its throughput, and a database about %.0f%%",
			kept(web, bufferCell), kept(sql, bufferCell)),
		fmt.Sprintf("Without tuning, that mode added about %.0f ms. The web server kept about %.0f%%, and the database about %.0f%%",
			delay[untunedCell]-delay[bareCell], kept(web, untunedCell), kept(sql, untunedCell)),
		fmt.Sprintf("It added less than %.0f ms", math.Floor(delay[restartCell]-delay[bareCell])+1),
		webInRestartMode,
		fmt.Sprintf("The database kept about %.0f%% of its throughput", kept(sql, restartCell)),
	} {
		if !strings.Contains(readme, want) {
			t.Errorf("the README does not say %q, which follows from docs/benchmarks.md", want)
		}
	}
}
