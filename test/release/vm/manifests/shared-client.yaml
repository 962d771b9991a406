apiVersion: v1
kind: Pod
metadata: { name: shared-client }
spec:
  nodeSelector: { kubernetes.io/hostname: vm }
  terminationGracePeriodSeconds: 1
  volumes: [{ name: data, persistentVolumeClaim: { claimName: shared } }]
  containers:
    - name: c
      image: busybox:1.36
      command: [sleep, '100000']
      volumeMounts: [{ name: data, mountPath: /data }, { name: data, mountPath: /part, subPath: part }]
