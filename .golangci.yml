version: "2"
run:
  build-tags: [libvirt_dlopen, soak]
  timeout: 45m # With an empty cache, the linter first compiles every dependency.
linters:
  default: standard
  enable: [bodyclose, errorlint, gocritic, misspell, nolintlint, revive, unconvert]
  settings:
    errcheck:
      exclude-functions: ["(*bufio.Writer).Write", "(*bufio.Writer).WriteByte", "(*bufio.Writer).WriteString"] # Flush has the first error
  exclusions:
    presets: [std-error-handling] # errors of Close, Fprintln and the like
    rules:
      - {linters: [revive], text: 'comment on exported type'}
      # Nothing can be done when libvirt does not take a reference back. A deadline that was not set ends the next read.
      - {linters: [errcheck], text: '(Free|Set(Read|Write)?Deadline). is not checked'}
      # Tests clean up as far as they can. What they check, they check by name.
      - {linters: [errcheck], path: '(_test\.go|test/)'}
      - {linters: [revive], text: 'empty-block'} # a loop that reads until nothing is left
      - {linters: [revive], path: 'internal/rtnl/handle\.go', text: 'exported method'} # netlink's, with its names
      - {linters: [revive], path: 'hamgr/core/restore_test\.go', text: 'built-in function copy'} # moved, and older than the baseline
