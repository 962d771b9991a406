# PostgreSQL that loses no acknowledged commit: three Patroni members on three machines, with synchronous replication.
# It needs the Secret "pg" and an image with Debian's packages postgresql-15 and patroni: see docs/storage/postgresql.md.
apiVersion: v1
kind: ServiceAccount
metadata: { name: pg }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: pg }
rules:
  - { apiGroups: [''], resources: [configmaps], verbs: [get, list, watch, create, patch, update, delete] }
  - { apiGroups: [''], resources: [pods], verbs: [get, list, watch, patch, update] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: pg }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: pg }
subjects: [{ kind: ServiceAccount, name: pg }]
---
apiVersion: v1
kind: ConfigMap
metadata: { name: pg-settings }
data:
  patroni.yml: |
    scope: pg
    kubernetes: {labels: {app: pg}, use_endpoints: false}
    restapi: {listen: '0.0.0.0:8008'}
    bootstrap:
      dcs:
        ttl: 30
        loop_wait: 5
        retry_timeout: 10
        synchronous_mode: true
        synchronous_mode_strict: true
        postgresql: {use_pg_rewind: true}
      initdb: [data-checksums, {encoding: UTF8}, {locale: C.UTF-8}]
    postgresql:
      listen: '0.0.0.0:5432'
      bin_dir: /usr/lib/postgresql/15/bin
      data_dir: /data/pg
      pgpass: /tmp/pgpass
      parameters: {unix_socket_directories: /tmp, wal_sender_timeout: 15s}
      basebackup: {checkpoint: fast}
      pg_hba: [local all all trust, host all all all scram-sha-256, host replication replicator all scram-sha-256]
---
# Clients connect here. Patroni moves the label "role" to the current primary.
apiVersion: v1
kind: Service
metadata: { name: pg-primary }
spec: { selector: { app: pg, role: master }, ports: [{ port: 5432 }] }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: pg }
spec:
  replicas: 3
  serviceName: pg
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: pg } }
  template:
    metadata: { labels: { app: pg, cluster-name: pg } }
    spec:
      serviceAccountName: pg
      securityContext: { runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, fsGroupChangePolicy: OnRootMismatch }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: pg } } }
      containers:
        - name: patroni
          image: patroni:skein
          command: [patroni, /settings/patroni.yml]
          env:
            - { name: PATRONI_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: PATRONI_KUBERNETES_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: PATRONI_KUBERNETES_POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            - { name: PATRONI_RESTAPI_CONNECT_ADDRESS, value: '$(PATRONI_KUBERNETES_POD_IP):8008' }
            - { name: PATRONI_POSTGRESQL_CONNECT_ADDRESS, value: '$(PATRONI_KUBERNETES_POD_IP):5432' }
            - { name: PATRONI_RESTAPI_USERNAME, value: patroni }
            - { name: PATRONI_RESTAPI_PASSWORD, valueFrom: { secretKeyRef: { name: pg, key: patroni } } }
            - { name: PATRONI_SUPERUSER_USERNAME, value: postgres }
            - { name: PATRONI_SUPERUSER_PASSWORD, valueFrom: { secretKeyRef: { name: pg, key: postgres } } }
            - { name: PATRONI_REPLICATION_USERNAME, value: replicator }
            - { name: PATRONI_REPLICATION_PASSWORD, valueFrom: { secretKeyRef: { name: pg, key: replicator } } }
          # A rolling update waits for each member to run again before it restarts the next.
          readinessProbe: { httpGet: { path: /readiness, port: 8008 }, periodSeconds: 5, timeoutSeconds: 5 }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: settings, mountPath: /settings }
      volumes:
        - { name: settings, configMap: { name: pg-settings } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { storageClassName: skein-local, accessModes: [ReadWriteOnce], resources: { requests: { storage: 2Gi } } }
