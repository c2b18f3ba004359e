name: Feature request
description: Something that you cannot do with Coreline, or cannot find in its manual
body:
  - type: textarea
    id: goal
    attributes:
      label: What do you want to do, and what prevents it?
    validations:
      required: true
  - type: textarea
    id: proposal
    attributes:
      label: What would solve it?
      description: If Kafka has the feature, name its KIP, setting or command.
