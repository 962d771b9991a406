apiVersion: v1
kind: Pod
metadata: { name: nfs }
spec:
  terminationGracePeriodSeconds: 1
  restartPolicy: Never
  volumes: [{ name: data, nfs: { server: 10.214.0.2, path: /var/tmp/export } }]
  containers:
    - name: c
      image: busybox:1.36
      command: [sh, -c]
      args:
        - |
          grep " /data " /proc/mounts
          echo over NFS >/data/written
          echo done
      volumeMounts: [{ name: data, mountPath: /data }]
