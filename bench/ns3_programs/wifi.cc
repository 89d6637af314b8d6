// One UDP datagram a reading, over 802.11a at 24 Mbit/s without an access point.
#include "range.h"

#include "ns3/internet-stack-helper.h"
#include "ns3/ipv4-address-helper.h"
#include "ns3/ipv4-static-routing-helper.h"
#include "ns3/neighbor-cache-helper.h"
#include "ns3/propagation-delay-model.h"
#include "ns3/string.h"
#include "ns3/traffic-control-helper.h"
#include "ns3/udp-socket-factory.h"
#include "ns3/wifi-net-device.h"
#include "ns3/yans-wifi-helper.h"

const uint16_t PORT = 5000;

void
OnDatagram(Readings* readings, Ptr<Socket> socket)
{
    readings->Arrive(socket->Recv());
}

void
OnTransmission(Readings* readings, Ptr<const Packet> frame, double)
{
    readings->frames += frame->GetSize() > readings->bytes;
}

NetDeviceContainer
InstallRadios(const Readings& readings, const NodeContainer& nodes)
{
    auto channel = CreateObject<YansWifiChannel>();
    channel->SetPropagationLossModel(RangeOf(readings, nodes));
    channel->SetPropagationDelayModel(CreateObject<ConstantSpeedPropagationDelayModel>());
    YansWifiPhyHelper phy;
    phy.SetChannel(channel);
    WifiMacHelper mac;
    mac.SetType("ns3::AdhocWifiMac");
    WifiHelper wifi;
    wifi.SetStandard(WIFI_STANDARD_80211a);
    StringValue rate("OfdmRate24Mbps");
    wifi.SetRemoteStationManager("ns3::ConstantRateWifiManager", "DataMode", rate, "ControlMode", rate);
    return wifi.Install(phy, mac, nodes);
}

int
main(int argc, char** argv)
{
    Readings readings(argc, argv);
    NodeContainer nodes(readings.birdhouses + 1);
    NetDeviceContainer radios = InstallRadios(readings, nodes);
    InternetStackHelper stack;
    stack.SetIpv6StackInstall(false);
    stack.Install(nodes);
    Ipv4InterfaceContainer interfaces = Ipv4AddressHelper("10.0.0.0", "255.255.0.0").Assign(radios);
    // Birdhouse has neither ARP nor a second queue, so ns-3 is spared them too.
    TrafficControlHelper().Uninstall(radios);
    NeighborCacheHelper().PopulateNeighborCache(interfaces);

    Ipv4Address sink = interfaces.GetAddress(0);
    for (uint32_t node = 0; node < nodes.GetN(); node++)
    {
        Ptr<WifiPhy> phy = DynamicCast<WifiNetDevice>(radios.Get(node))->GetPhy();
        phy->TraceConnectWithoutContext("PhyTxBegin", MakeBoundCallback(OnTransmission, &readings));
        Ptr<Socket> socket = Socket::CreateSocket(nodes.Get(node), UdpSocketFactory::GetTypeId());
        if (node == 0)
        {
            socket->Bind(InetSocketAddress(sink, PORT));
            socket->SetRecvCallback(MakeBoundCallback(OnDatagram, &readings));
            continue;
        }
        auto [ip, interface] = interfaces.Get(node);
        Ipv4Address next_hop = interfaces.GetAddress(readings.NextHop(node));
        Ipv4StaticRoutingHelper().GetStaticRouting(ip)->AddHostRouteTo(sink, next_hop, interface);
        socket->Connect(InetSocketAddress(sink, PORT));
        readings.StartSensor(node, [socket](Ptr<Packet> reading) { socket->Send(reading); });
    }
    readings.Run();
}
