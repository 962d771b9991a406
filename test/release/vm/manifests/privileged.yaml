apiVersion: v1
kind: Pod
metadata: { name: privileged }
spec:
  terminationGracePeriodSeconds: 1
  restartPolicy: Never
  containers:
    - name: c
      image: busybox:1.36
      command: [sh, -c]
      args:
        - |
          cat /proc/self/attr/current
          [ -b /dev/vda ] && echo sees the disk
          mount -t tmpfs tmpfs /tmp && echo may mount
          cat /proc/self/cgroup
          echo done
      securityContext: { privileged: true }
