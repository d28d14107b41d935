package command

import (
	"os"
	"os/exec"
	"runtime"
)

// openBrowser opens a URL in the user's browser. It does nothing on Linux for root or without a graphical session.
func openBrowser(url string) {
	open := []string{"xdg-open", url}
	switch {
	case runtime.GOOS == "darwin":
		open[0] = "open"
	case runtime.GOOS == "windows":
		open = []string{"rundll32", "url.dll,FileProtocolHandler", url}
	case os.Geteuid() == 0 || os.Getenv("DISPLAY") == "" && os.Getenv("WAYLAND_DISPLAY") == "":
		return
	}
	c := exec.Command(open[0], open[1:]...)
	if c.Start() == nil { // otherwise the user can open the printed URL
		go func() { _ = c.Wait() }()
	}
}
