apiVersion: v2
name: coreline
description: A cluster of Coreline, a Kafka-compatible broker
type: application
version: 0.2.0
appVersion: "0.6.0"
# For the label apps.kubernetes.io/pod-index, and for ValidatingAdmissionPolicy.
kubeVersion: ">=1.30.0-0"
