name: Bug report
description: failoverd decided wrongly, failed, or said something that is not true.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: This report is public. For a vulnerability, follow `docs/SECURITY.md` instead.
  - type: input
    id: version
    attributes:
      label: Version
      description: The output of `failoverd --version`. We need the same version to replay a recording.
    validations:
      required: true
  - type: textarea
    id: what-happened
    attributes:
      label: What happened, and what did you expect?
      description: Include the page or the command's output, and the kind and version of the database.
    validations:
      required: true
  - type: textarea
    id: configuration
    attributes:
      label: Configuration
      description: Remove passwords and tokens.
      render: toml
  - type: textarea
    id: recording
    attributes:
      label: Recording
      description: |
        With the recording of an incident, `failoverd replay` repeats each decision on our machine.
        Name the incident (`INC-…`), run this as root on the daemon's machine, and attach the archive:

        ```sh
        sqlite3 /var/lib/failoverd/state.db ".backup state.db"
        tar -czf recording.tar.gz state.db -C /var/lib/failoverd state.db.inputs
        ```

        In a cluster, use the member that led, and `member.db` in place of `state.db`.
        **The archive names your hosts, accounts and operators.** If you cannot publish those, paste what you can
        of `failoverd report INCIDENT`. For a finding of `failoverd test --random`, paste the test that it printed.
