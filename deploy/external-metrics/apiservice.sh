#!/bin/sh
# Registers Petrel as the external metrics API of kubectl's current cluster, or removes it.
# A cluster has only one such APIService. This script never changes that of another provider.
set -eu

name=v1beta1.external.metrics.k8s.io

refuse_other_provider() {
  provider=$(kubectl get apiservice "$name" --ignore-not-found \
    -o 'jsonpath={.spec.service.namespace}/{.spec.service.name}')
  case $provider in
    '' | */petrel-external-metrics) ;;
    *)
      echo "The Service $provider provides the external metrics of this cluster. Nothing was changed." >&2
      echo "With KEDA, use deploy/keda/checkout.yaml instead." >&2
      exit 1
      ;;
  esac
}

case "${1:-} $#" in
  'register 2')
    encoded=$(base64 <"$2")
    authority=$(printf %s "$encoded" | tr -d '\n')
    refuse_other_provider
    sed "s|caBundle: .*|caBundle: $authority|" "$(dirname "$0")/apiservice.yaml" | kubectl apply -f -
    ;;
  'remove 1')
    refuse_other_provider
    kubectl delete apiservice "$name" --ignore-not-found
    ;;
  *)
    echo "usage: $0 register CERTIFICATE | remove" >&2
    exit 2
    ;;
esac
