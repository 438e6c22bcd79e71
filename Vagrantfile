# A cluster to try things in: a manager, two heads, three storage servers (docs/internals/testing.md).
# The box includes etcd, so both heads become managers too once they have joined mgr1.
#
#   ./run package && ./run box && vagrant up                   # all six, or
#   vagrant up head1 store1 store2                             # some of them
#
# The box, which ./run box makes, says how machines run on this computer: with KVM or emulated, with
# which kernel.

ENV["VAGRANT_DEFAULT_PROVIDER"] ||= "libvirt"

MEMORY_MIB = ENV.fetch("VASTSKY_VAGRANT_MEMORY_MIB", 512).to_i
CPUS = ENV.fetch("VASTSKY_VAGRANT_CPUS", 1).to_i
DISK_SIZE = ENV.fetch("VASTSKY_VAGRANT_DISK_SIZE", "2G")
DISKS = %w[d1 d2]
MACHINES = %w[mgr1 head1 head2 store1 store2 store3]
NETWORKS = { "a" => "10.77.0", "b" => "10.78.0" }
OPTIONAL = File.read(File.join(__dir__, "packaging", "optional-packages")).scan(/^[^#\s]+/)
PACKAGES = Dir[File.join(__dir__, "build", "*_all.deb")].reject { |deb| OPTIONAL.include?(File.basename(deb)[/[^_]+/]) }

Vagrant.configure("2") do |config|
  config.vm.box = "vastsky"
  config.vm.box_check_update = false # there is nowhere to look for one
  config.vm.boot_timeout = 900       # emulated, six at once
  # vagrant-libvirt presses the power button first, even with --force, and waits: that is no power cut.
  config.vm.graceful_halt_timeout = 0 if (ARGV & %w[-f --force]).any?
  config.vm.synced_folder ".", "/vagrant", disabled: true

  config.vm.provider :libvirt do |libvirt|
    libvirt.memory = MEMORY_MIB
    libvirt.cpus = CPUS
    libvirt.graphics_type = "none"
    libvirt.random model: "random"
  end

  MACHINES.each_with_index do |name, number|
    config.vm.define name do |machine|
      machine.vm.hostname = name
      # eth1 and eth2; eth0 is vagrant's own. This computer has no part in them, so that neither
      # their addresses nor a firewall of its own can be in the way.
      NETWORKS.each do |network, subnet|
        machine.vm.network :private_network,
                           ip: "#{subnet}.#{10 + number}",
                           libvirt__network_name: "vastsky-#{network}",
                           libvirt__forward_mode: "veryisolated",
                           libvirt__dhcp_enabled: false
      end
      next unless name.start_with?("store")

      machine.vm.provider :libvirt do |libvirt|
        # To be found by serial: /dev/disk/by-id/virtio-store1-d1. What a machine wrote outlasts its
        # being switched off, though not a power cut of this computer.
        DISKS.each do |disk|
          libvirt.storage :file, size: DISK_SIZE, serial: "#{name}-#{disk}", cache: "unsafe"
        end
      end
    end
  end

  unless PACKAGES.empty?
    PACKAGES.each do |deb|
      config.vm.provision "file", source: deb, destination: "/tmp/vastsky/#{File.basename(deb)}"
    end
    config.vm.provision "shell", inline: "dpkg -i /tmp/vastsky/*.deb && rm -r /tmp/vastsky"
  end
end
