# What `cmake --install` installs, and how `./dev package` packs it.
include(GNUInstallDirs)
set(PACKAGING ${CMAKE_CURRENT_LIST_DIR})

add_custom_command(
    OUTPUT ${CMAKE_BINARY_DIR}/man/fluxmq.1
    COMMAND ${Python3_EXECUTABLE} ${PACKAGING}/man_pages.py ${CMAKE_CROSSCOMPILING_EMULATOR} $<TARGET_FILE:fluxmq>
        ${CMAKE_BINARY_DIR}/man
    DEPENDS fluxmq ${PACKAGING}/man_pages.py
    COMMENT "man pages")
add_custom_target(man_pages ALL DEPENDS ${CMAKE_BINARY_DIR}/man/fluxmq.1)

install(TARGETS fluxmq)
install(DIRECTORY ${CMAKE_BINARY_DIR}/man/ DESTINATION ${CMAKE_INSTALL_MANDIR}/man1)
install(FILES ${PACKAGING}/completion.bash RENAME fluxmq
    DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions)
install(FILES ${PACKAGING}/completion.zsh RENAME _fluxmq
    DESTINATION ${CMAKE_INSTALL_DATADIR}/zsh/vendor-completions)
install(FILES ${PACKAGING}/sysusers.conf RENAME fluxmq.conf DESTINATION lib/sysusers.d)
# As a sample, so that installing again overwrites no configuration.
install(FILES ${PACKAGING}/server.properties DESTINATION ${CMAKE_INSTALL_DATADIR}/fluxmq)
install(FILES ${GENERATED}/fluxmq.cdx.json DESTINATION ${CMAKE_INSTALL_DATADIR}/fluxmq)
install(DIRECTORY ${PACKAGING}/monitoring DESTINATION ${CMAKE_INSTALL_DATADIR}/fluxmq)
# Only the users' pages, which link only to each other. The others link into the source tree.
install(FILES CHANGELOG.md SECURITY.md LICENSE THIRD-PARTY.md TYPE DOC)
install(DIRECTORY docs TYPE DOC PATTERN internals EXCLUDE)

# The unit names the binary by its path, and `cmake --install --prefix` sets that only now. The
# tarball is meant to be unpacked into /usr/local.
install(CODE "
    set(BINDIR \"${CMAKE_INSTALL_BINDIR}\")
    set(prefix \"\${CMAKE_INSTALL_PREFIX}\")
    if(prefix MATCHES \"/_CPack_Packages/.*/(DEB|RPM)/\")
        set(prefix /usr)
    elseif(prefix MATCHES \"/_CPack_Packages/\")
        set(prefix /usr/local)
    endif()
    cmake_path(ABSOLUTE_PATH prefix)
    cmake_path(ABSOLUTE_PATH BINDIR BASE_DIRECTORY \"\${prefix}\")
    configure_file(\"${PACKAGING}/fluxmq.service.in\" \"${CMAKE_BINARY_DIR}/fluxmq.service\" @ONLY)")
install(FILES ${CMAKE_BINARY_DIR}/fluxmq.service DESTINATION lib/systemd/system)

# The notices of what is linked in, as Debian and Ubuntu keep them.
if(FLUXMQ_STATIC)
    string(REGEX MATCH "^[0-9]+" gcc_major ${CMAKE_CXX_COMPILER_VERSION})
    foreach(package libuv1-dev libevent-dev libssl-dev libzstd-dev liblz4-dev libsnappy-dev zlib1g-dev
            libxxhash-dev libprotobuf-c-dev libre2-dev libabsl-dev libstdc++-${gcc_major}-dev libraft-dev
            libjansson-dev libcjose-dev liburing-dev libpcre2-dev libprotobuf-dev libjsoncons-dev
            libexpat1-dev)
        set(notice /usr/share/doc/${package}/copyright)
        if(package STREQUAL libraft-dev AND EXISTS ${raft_PREFIX}/copyright)
            set(notice ${raft_PREFIX}/copyright)
        elseif(package STREQUAL libssl-dev AND OWN_OPENSSL)
            set(notice ${OWN_OPENSSL}/copyright)
        elseif(package MATCHES "^libstdc" AND NOT EXISTS ${notice}) # The compiler is not Debian's.
            set(notice /usr/share/doc/libstdc++6/copyright)
        elseif(package STREQUAL libjsoncons-dev AND EXISTS ${JSONCONS_INCLUDE}/../copyright)
            set(notice ${JSONCONS_INCLUDE}/../copyright)
        endif()
        install(FILES ${notice} RENAME ${package} DESTINATION ${CMAKE_INSTALL_DOCDIR}/licenses OPTIONAL)
    endforeach()
    install(FILES /usr/share/common-licenses/LGPL-3 /usr/share/common-licenses/GPL-3
        DESTINATION ${CMAKE_INSTALL_DOCDIR}/licenses OPTIONAL)
endif()

# libraries.py reads from the linker's map which static libraries the binary contains.
if(FLUXMQ_STATIC)
    target_link_options(fluxmq PRIVATE LINKER:-Map=${CMAKE_BINARY_DIR}/fluxmq.map)
endif()

set(CPACK_GENERATOR DEB RPM TGZ)
set(CPACK_PACKAGE_DIRECTORY ${CMAKE_BINARY_DIR}/packages)
set(CPACK_PACKAGE_FILE_NAME fluxmq-${PROJECT_VERSION}-linux-${CMAKE_SYSTEM_PROCESSOR})
set(CPACK_PACKAGE_CONTACT "The fluxmq maintainers")
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "message broker that speaks the Kafka protocol")
set(CPACK_STRIP_FILES ON)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_DESCRIPTION
    "A clustered, replicated broker in one binary. Kafka's clients and tools\nwork against it unchanged.")
set(CPACK_DEBIAN_PACKAGE_SECTION net)
set(CPACK_DEBIAN_PACKAGE_DEPENDS passwd) # packages.py adds the version of glibc that the binary needs.
set(CPACK_DEBIAN_PACKAGE_RECOMMENDS libgssapi-krb5-2)
if(CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
    set(CPACK_DEBIAN_PACKAGE_ARCHITECTURE amd64)
elseif(CMAKE_SYSTEM_PROCESSOR STREQUAL aarch64)
    set(CPACK_DEBIAN_PACKAGE_ARCHITECTURE arm64)
endif()
set(CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA
    ${PACKAGING}/debian/postinst ${PACKAGING}/debian/prerm ${PACKAGING}/debian/postrm)
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)

set(CPACK_RPM_FILE_NAME RPM-DEFAULT)
set(CPACK_RPM_PACKAGE_ARCHITECTURE ${CMAKE_SYSTEM_PROCESSOR})
set(CPACK_RPM_PACKAGE_DESCRIPTION ${CPACK_DEBIAN_PACKAGE_DESCRIPTION})
set(CPACK_RPM_PACKAGE_LICENSE Apache-2.0)
set(CPACK_RPM_PACKAGE_VENDOR ${CPACK_PACKAGE_CONTACT})
set(CPACK_RPM_PACKAGE_RELOCATABLE OFF)
set(CPACK_PACKAGE_RELOCATABLE OFF)
set(CPACK_RPM_PACKAGE_SUGGESTS krb5-libs) # CPack has no variable for Recommends.
set(CPACK_RPM_PACKAGE_REQUIRES_POST "coreutils, /usr/sbin/groupadd, /usr/sbin/useradd")
set(CPACK_RPM_POST_INSTALL_SCRIPT_FILE ${PACKAGING}/debian/postinst)
set(CPACK_RPM_PRE_UNINSTALL_SCRIPT_FILE ${PACKAGING}/debian/prerm)
set(CPACK_RPM_POST_UNINSTALL_SCRIPT_FILE ${PACKAGING}/debian/postrm)
# These directories belong to other packages.
set(CPACK_RPM_EXCLUDE_FROM_AUTO_FILELIST_ADDITION /usr/lib/systemd /usr/lib/systemd/system /usr/lib/sysusers.d
    /usr/share/man /usr/share/man/man1 /usr/share/bash-completion /usr/share/bash-completion/completions
    /usr/share/zsh /usr/share/zsh/vendor-completions)
# CPack has stripped the binary, and rpmbuild's own tools know only this machine's processor.
set(CPACK_RPM_SPEC_MORE_DEFINE "%define __os_install_post %{nil}\n%define _build_id_links none")
include(CPack)
