apiVersion: v1
kind: Pod
metadata: { name: users }
spec:
  terminationGracePeriodSeconds: 1
  hostUsers: false
  containers:
    - name: c
      image: busybox:1.36
      command: [sh, -c]
      args:
        - |
          cat /proc/self/uid_map
          touch /data/file /file
          stat -c owner=%u /data/file /bin/busybox
          echo done
          sleep 100000
      volumeMounts: [{ name: data, mountPath: /data }]
  volumes: [{ name: data, emptyDir: {} }]
