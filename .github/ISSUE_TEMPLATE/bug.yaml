name: Bug report
description: Something does not work as the manual says.
body:
  - type: markdown
    attributes:
      value: |
        `docs/operate/known-issues.md` may have a remedy. For a vulnerability, follow `SECURITY.md` instead.
        Remove tokens, keys and passwords from what you paste.
  - type: textarea
    attributes:
      label: What happened, and what did you expect?
      description: Include the commands, and the smallest manifest or Compose file that shows it.
    validations:
      required: true
  - type: textarea
    attributes:
      label: Cluster
      description: The output of `skein version`, `sudo skein status` and `sudo skein check`, and your Linux distribution.
      render: text
    validations:
      required: true
  - type: textarea
    attributes:
      label: Log
      description: The lines of `journalctl -u skein` from around that time.
      render: text
