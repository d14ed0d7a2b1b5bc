# Finds the libraries. debian_library(NAME MODULE...) makes the target dep_NAME from pkg-config's modules.
find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)

# Records that the binary contains code of this file. The version counts if no package owns the file.
function(bundle_library file version)
    set_property(GLOBAL APPEND PROPERTY BUNDLED_FILES ${file})
    set_property(GLOBAL APPEND PROPERTY BUNDLED_VERSIONS "${file}=${version}")
endfunction()

function(debian_library target)
    pkg_check_modules(${target} REQUIRED ${ARGN})
    add_library(dep_${target} INTERFACE)
    target_include_directories(dep_${target} SYSTEM INTERFACE ${${target}_INCLUDE_DIRS})
    if(NOT FLUXMQ_STATIC)
        target_link_libraries(dep_${target} INTERFACE ${${target}_LINK_LIBRARIES})
        return()
    endif()
    list(GET ARGN 0 module)
    set(version ${${target}_VERSION} ${${target}_${module}_VERSION})
    foreach(lib ${${target}_STATIC_LIBRARIES})
        if(lib MATCHES "^(pthread|dl|rt|m|c)$")
            continue()
        elseif(OWN_OPENSSL AND lib MATCHES "^(ssl|crypto)$")
            target_link_libraries(dep_${target} INTERFACE own_openssl)
            continue()
        endif()
        find_library(static_${target}_${lib} NAMES lib${lib}.a lib${lib}_a.a)
        if(static_${target}_${lib})
            target_link_libraries(dep_${target} INTERFACE ${static_${target}_${lib}})
            bundle_library(${static_${target}_${lib}} "${version}")
        else()
            target_link_libraries(dep_${target} INTERFACE ${lib})
        endif()
        set(version "") # The further libraries are those that this one needs.
    endforeach()
endfunction()

debian_library(zstd libzstd)
debian_library(zlib zlib)

# `./dev build` runs fetch_openssl.sh. Without that copy, the build takes the system's OpenSSL 3.
set(openssl_copy ${FLUXMQ_CACHE}/openssl-3.5-${CMAKE_SYSTEM_PROCESSOR})
if(FLUXMQ_STATIC AND CMAKE_BUILD_TYPE STREQUAL Release AND NOT FLUXMQ_SYSTEM_OPENSSL AND EXISTS ${openssl_copy})
    set(OWN_OPENSSL ${openssl_copy})
    add_library(own_openssl INTERFACE)
    target_include_directories(own_openssl SYSTEM INTERFACE ${OWN_OPENSSL}/include)
    target_link_libraries(own_openssl INTERFACE ${OWN_OPENSSL}/lib/libssl.a ${OWN_OPENSSL}/lib/libcrypto.a
        ${static_zstd_zstd} ${static_zlib_z})
    bundle_library(${OWN_OPENSSL}/lib/libssl.a "")
endif()

debian_library(uv libuv)
# raft-meta/libraft/raft_io_guard.h works around faults of this version and reads its private state.
pkg_check_modules(found_raft QUIET raft)
if(NOT found_raft_VERSION STREQUAL 0.15.0)
    if(NOT found_raft_FOUND)
        set(found_raft_VERSION none)
    endif()
    unset(found_raft_FOUND CACHE)
    message(FATAL_ERROR "fluxmq needs libraft 0.15.0 exactly but found ${found_raft_VERSION}, "
        "so run `./dev build`, which fetches that version.")
endif()
debian_library(raft raft)
debian_library(lz4 liblz4)
# raft-meta/libraft/raft_descriptors.c wraps calls of libraft, which needs its static library in every build.
find_library(static_raft NAMES libraft.a HINTS ${raft_LIBRARY_DIRS} REQUIRED)
bundle_library(${static_raft} ${raft_VERSION})
# The linker needs lz4 after libraft, and CMake keeps that order only for the dependencies of a target.
add_library(raft_archive STATIC IMPORTED)
set_target_properties(raft_archive PROPERTIES IMPORTED_LOCATION ${static_raft}
    INTERFACE_LINK_LIBRARIES "dep_uv;dep_lz4")
set_property(TARGET dep_raft PROPERTY INTERFACE_LINK_LIBRARIES raft_archive)
foreach(call uv_fs_open uv_fs_scandir eventfd
        # for raft-meta/libraft/raft_aio.c
        io_setup io_destroy io_submit io_getevents
        # for raft-meta/libraft/raft_no_space.c
        posix_fallocate write uv_fs_write uv_fs_rename uv_fs_ftruncate uv_fs_fsync uv_fs_fdatasync)
    target_link_options(dep_raft INTERFACE -Wl,--wrap=${call},--undefined=__wrap_${call})
endforeach()
debian_library(snappy snappy)
debian_library(protobufc libprotobuf-c)
debian_library(crypto libcrypto)
debian_library(re2 re2)
debian_library(pcre2 libpcre2-8)
debian_library(event libevent_openssl libevent)
debian_library(ssl libssl)
debian_library(cjose cjose)
debian_library(jansson jansson)
debian_library(uring liburing)
debian_library(expat expat)
if(FLUXMQ_STATIC)
    target_link_libraries(dep_snappy INTERFACE -l:libstdc++.a m)
    add_link_options(-static-libstdc++ -static-libgcc)
    execute_process(COMMAND ${CMAKE_CXX_COMPILER} -print-file-name=libstdc++.a OUTPUT_VARIABLE static_cxx
        OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
    bundle_library(${static_cxx} ${CMAKE_CXX_COMPILER_VERSION})
endif()

# xxHash is compiled from its header.
find_file(XXHASH_HEADER xxhash.h REQUIRED)
pkg_check_modules(xxhash QUIET libxxhash)
bundle_library(${XXHASH_HEADER} "${xxhash_VERSION}")
