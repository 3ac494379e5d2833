# segue_compile_jobs(RESULT [ROOT]) sets RESULT to the number of large compile units that fit into the available memory,
# which is at least 1. Tests pass a ROOT folder that has their own proc/ and sys/.
function(segue_compile_jobs result)
  set(root "${ARGN}")
  file(STRINGS ${root}/proc/meminfo available REGEX "^MemAvailable:")
  string(REGEX MATCH "[0-9]+" available_kib "${available}")
  math(EXPR bytes "${available_kib} * 1024")

  # /proc/meminfo describes the whole machine, even in a container. The limits of this process's cgroup and of all its
  # ancestors apply too. A container may see its own cgroup as the root, so the other folders need not exist.
  set(groups "")
  if(EXISTS ${root}/proc/self/cgroup)
    file(STRINGS ${root}/proc/self/cgroup groups REGEX "^[0-9]+:(memory)?:/")
  endif()
  foreach(group ${groups})
    string(REGEX MATCH "/.*" path "${group}")
    string(REPLACE "/" ";" names "${path}")
    set(folder "")
    foreach(name . ${names})
      string(APPEND folder "/${name}")
      foreach(file ${folder}/memory.max /memory${folder}/memory.limit_in_bytes)  # cgroup v2 and v1
        if(EXISTS ${root}/sys/fs/cgroup${file})
          file(STRINGS ${root}/sys/fs/cgroup${file} limit)
          if(limit LESS bytes)  # false for "max"
            set(bytes ${limit})
          endif()
        endif()
      endforeach()
    endforeach()
  endforeach()

  # Allow 2 GiB per unit. The router and the node need up to 2.4 GiB each, which one more GiB covers.
  math(EXPR jobs "((${bytes} >> 30) - 1) / 2")
  if(jobs LESS 1)
    set(jobs 1)
  endif()
  set(${result} ${jobs} PARENT_SCOPE)
endfunction()
