apiVersion: v1
kind: Pod
metadata: { name: limits }
spec:
  terminationGracePeriodSeconds: 1
  restartPolicy: Never
  containers:
    - name: c
      image: busybox:1.36
      command: [sh, -c]
      args:
        - |
          cd /sys/fs/cgroup
          # The agent may set memory.oom.group a moment after the start.
          for second in $(seq 30); do [ "$(cat memory.oom.group)" = 1 ] || sleep 1; done
          for file in memory.max cpu.max memory.oom.group; do echo "$file=$(cat $file)"; done
          echo done
          # Only the child exceeds the limit.
          dd if=/dev/zero of=/dev/null bs=128M count=1
          sleep 100000
      resources: { limits: { memory: 32Mi, cpu: 200m } }
