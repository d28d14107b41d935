package main

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"syscall"
	"unicode/utf8"

	"github.com/creack/pty"
)

// columns is the width of the user's terminal.
const columns = 100

// runOnTerminal returns what a command writes to the user's terminal, even if it fails. Its input is not the terminal,
// so it asks no questions.
func runOnTerminal(cmd *exec.Cmd) (string, error) {
	screen, terminal, err := pty.Open()
	if err != nil {
		return "", fmt.Errorf("open a terminal: %w", err)
	}
	defer screen.Close()

	cmd.Stdout, cmd.Stderr = terminal, terminal
	if err = pty.Setsize(terminal, &pty.Winsize{Rows: 40, Cols: columns}); err == nil {
		err = cmd.Start()
	}
	terminal.Close()
	if err != nil {
		return "", fmt.Errorf("start a command on a terminal: %w", err)
	}

	output, err := io.ReadAll(screen)
	if errors.Is(err, syscall.EIO) { // Linux reports this when the last process has closed the terminal.
		err = nil
	}
	return strings.ReplaceAll(string(output), "\r\n", "\n"), errors.Join(err, cmd.Wait())
}

// visible returns what stays on the screen. A carriage return lets the text after it overwrite the line.
func visible(output string) string {
	lines := strings.Split(output, "\n")
	for i, line := range lines {
		var cells []rune
		for part := range strings.SplitSeq(line, "\r") {
			text := []rune(part)
			cells = append(text, cells[min(len(text), len(cells)):]...)
		}
		lines[i] = strings.TrimRight(string(cells), " ")
	}
	return strings.Join(lines, "\n")
}

// checkWidth returns an error for each line that is wider than the terminal, even if it was overwritten later. The join
// command is exempt, because the user must be able to copy it in one piece.
func checkWidth(output string) (err error) {
	for line := range strings.FieldsFuncSeq(output, func(r rune) bool { return r == '\n' || r == '\r' }) {
		width := utf8.RuneCountInString(line)
		if width > columns && joinCommand.FindString(line) != strings.TrimSpace(line) {
			err = errors.Join(err, fmt.Errorf("this line has %d columns, but the terminal has %d:\n%s", width, columns, line))
		}
	}
	return err
}
