name: Bug
description: Coreline fails, or behaves differently from its manual or from Kafka
body:
  - type: markdown
    attributes:
      value: Report vulnerabilities privately, on the Security tab. Remove passwords, keys and private records from what you paste.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the steps that reproduce it, and say so if records were lost.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Versions
      description: The output of `coreline --version` and of `uname -rm`, and the name and version of the client.
    validations:
      required: true
  - type: textarea
    id: setup
    attributes:
      label: Setup
      description: How Coreline is installed, the number of nodes, the file system, and the settings that you have changed.
  - type: textarea
    id: output
    attributes:
      label: Status and log
      description: The output of `coreline status`, and the node's log around the problem.
      render: text
