apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: { name: shared }
provisioner: volumes.skein.dev
parameters: { nfs: 'true', copies: '1', maxLossSeconds: '60' }
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: shared }
spec: { storageClassName: shared, accessModes: [ReadWriteMany], resources: { requests: { storage: 20Mi } } }
---
apiVersion: v1
kind: Pod
metadata: { name: shared-first }
spec:
  nodeSelector: { kubernetes.io/hostname: outside }
  terminationGracePeriodSeconds: 1
  volumes: [{ name: data, persistentVolumeClaim: { claimName: shared } }]
  containers:
    - name: c
      image: busybox:1.36
      command: [sleep, '100000']
      volumeMounts: [{ name: data, mountPath: /data }]
