name: Bug report
description: Report something that does not work as documented.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: >-
        Do not report vulnerabilities here; see SECURITY.md.
        Remove private keys, join tokens and passwords from anything that you paste.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Mention any lost data or broken connections.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: Steps to reproduce
  - type: textarea
    id: environment
    attributes:
      label: Environment
      description: >-
        The output of `hamgr version`, `virsh version` and `uname -r`. Also give your distribution, the number of hosts,
        and whether they are physical machines.
      render: text
    validations:
      required: true
  - type: textarea
    id: status
    attributes:
      label: Cluster status
      description: The output of `hamgr check`, `hamgr explain GUEST` and `hamgr events GUEST`.
      render: text
  - type: textarea
    id: logs
    attributes:
      label: Logs
      description: >-
        Attach the archives that `hamgr support-bundle` writes on the guest's host and on its backup host.
        They contain host names and addresses, so review them first.
