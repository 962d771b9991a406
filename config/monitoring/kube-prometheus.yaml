# For kube-prometheus, after its own manifests: scheduler, controllers and proxy are part of every peer, and tell of themselves at the API
# server's port. kube-prometheus-stack selects the label `release`, which must be the name of your Helm release.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: kube-scheduler
  namespace: monitoring
  labels:
    app.kubernetes.io/name: kube-scheduler
    app.kubernetes.io/part-of: kube-prometheus
    release: kube-prometheus-stack
spec:
  namespaceSelector:
    matchNames: [default]
  selector:
    matchLabels: { component: apiserver, provider: kubernetes }
  endpoints:
    - port: https
      scheme: https
      interval: 30s
      bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
      tlsConfig:
        caFile: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
        serverName: kubernetes
      relabelings:
        - { action: replace, targetLabel: job, replacement: kube-scheduler }
      metricRelabelings:
        - { action: keep, sourceLabels: [__name__], regex: scheduler_.*|process_.* }
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: kube-controller-manager
  namespace: monitoring
  labels:
    app.kubernetes.io/name: kube-controller-manager
    app.kubernetes.io/part-of: kube-prometheus
    release: kube-prometheus-stack
spec:
  namespaceSelector:
    matchNames: [default]
  selector:
    matchLabels: { component: apiserver, provider: kubernetes }
  endpoints:
    - port: https
      scheme: https
      interval: 30s
      bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
      tlsConfig:
        caFile: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
        serverName: kubernetes
      relabelings:
        - { action: replace, targetLabel: job, replacement: kube-controller-manager }
      metricRelabelings:
        - { action: keep, sourceLabels: [__name__], regex: workqueue_.*|process_.* }
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: kube-proxy
  namespace: monitoring
  labels:
    app.kubernetes.io/name: kube-proxy
    app.kubernetes.io/part-of: kube-prometheus
    release: kube-prometheus-stack
spec:
  namespaceSelector:
    matchNames: [default]
  selector:
    matchLabels: { component: apiserver, provider: kubernetes }
  endpoints:
    - port: https
      scheme: https
      interval: 30s
      bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
      tlsConfig:
        caFile: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
        serverName: kubernetes
      relabelings:
        - { action: replace, targetLabel: job, replacement: kube-proxy }
      metricRelabelings:
        - { action: keep, sourceLabels: [__name__], regex: kubeproxy_.*|process_.* }
